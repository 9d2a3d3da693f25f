// This program asks upstream's own code what the API server answers, and writes the answers into files that our tests
// read. `make upstream` runs it.
package main

import (
	"bufio"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"hash/fnv"
	"log"
	"math/rand"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/api/apitesting/fuzzer"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/klog/v2"
	apitesting "k8s.io/kubernetes/pkg/api/testing"
	"k8s.io/kubernetes/pkg/capabilities"
	"sigs.k8s.io/yaml"
)

const (
	// Cases of one object: creations, and updates through each way.
	createsMax = 250
	updatesMax = 70
	// Pairs of changes that are accepted one by one.
	pairsMax = 40
	// What is written down of an accepted object: its defaults and cells, and its warnings.
	madeBytesMax = 1500
	warningsMax  = 8
	// Objects that upstream's fuzzer fills, and the longest value that is taken from one.
	fuzzedObjects   = 6
	fuzzedBytesMax  = 300
	seed            = 1
	linesBufferSize = 1 << 20
)

var exhaustive = flag.Bool("all", false, "write every case that the search tries, also those that show nothing new")

func main() {
	folder := flag.String("answers", "answers", "folder for the files")
	only := flag.String("only", "", "regular expression for the names of resources")
	flag.Parse()
	// Upstream logs where its two ways of validating differ.
	klog.SetLogger(klog.Logger{})
	capabilities.Setup(true, 0)
	if err := run(*folder, regexp.MustCompile(*only)); err != nil {
		log.Fatal(err)
	}
}

func run(folder string, only *regexp.Regexp) error {
	written, err := handwritten()
	if err != nil {
		return err
	}
	groups, err := caseGroups()
	if err != nil {
		return err
	}
	if err := os.MkdirAll(folder, 0o755); err != nil {
		return err
	}
	var faults []error
	for _, k := range kinds() {
		name := strings.TrimSuffix(k.plural+"."+k.version+"."+k.group, ".")
		ownGroups := groups[name]
		delete(groups, name)
		if !only.MatchString(name) {
			continue
		}
		var own []any
		for _, object := range written {
			if gvk := gvkOf(object); gvk.GroupVersion() == k.gv() && plural(k, gvk) {
				own = append(own, object)
			}
		}
		if len(own) == 0 {
			faults = append(faults, fmt.Errorf("there is no object of %s in the folder objects", name))
		} else if err := k.write(filepath.Join(folder, name+".jsonl"), own, ownGroups); err != nil {
			faults = append(faults, fmt.Errorf("%s: %w", name, err))
		}
	}
	for name := range groups {
		faults = append(faults, fmt.Errorf("the folder cases names %s, which is no resource", name))
	}
	return errors.Join(faults...)
}

// handwritten are the objects of the folder `objects`.
func handwritten() ([]any, error) {
	files, err := filepath.Glob("objects/*.yaml")
	if err != nil {
		return nil, err
	}
	var out []any
	for _, file := range files {
		data, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		for _, text := range strings.Split(string(data), "\n---\n") {
			var object any
			if err := yaml.Unmarshal([]byte(text), &object); err != nil {
				return nil, fmt.Errorf("%s: %w", file, err)
			}
			out = append(out, object)
		}
	}
	return out, nil
}

func gvkOf(object any) schema.GroupVersionKind {
	fields := object.(map[string]any)
	return schema.FromAPIVersionAndKind(fields["apiVersion"].(string), fields["kind"].(string))
}

// plural says whether the resource has objects of this kind.
func plural(k kind, gvk schema.GroupVersionKind) bool {
	name := strings.ToLower(gvk.Kind)
	return slices.Contains([]string{name, name + "s", name + "es", strings.TrimSuffix(name, "y") + "ies"}, k.plural)
}

func (k *kind) write(path string, own []any, groups map[string][]group) error {
	file, err := os.Create(path)
	if err != nil {
		return err
	}
	defer file.Close()
	out := bufio.NewWriterSize(file, linesBufferSize)
	lines := json.NewEncoder(out)
	lines.SetEscapeHTML(false)
	seen := refusals{}
	for _, object := range own {
		name := children(children(object)["metadata"])["name"].(string)
		if err := k.writeObject(lines, object, groups[name], seen); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		delete(groups, name)
	}
	if len(groups) > 0 {
		return fmt.Errorf("the folder objects lacks %v", sorted(groups))
	}
	return out.Flush()
}

// base is an object to which cases make their changes.
type base struct {
	*kind
	lines *json.Encoder
	// As a creation answers it, and as it is stored with its status.
	created, stored any
	row             []any
}

// of is the form of the object that a request changes. A way is empty for a creation, `update`, or a subresource.
func (b *base) of(way string) any {
	if way == "" {
		return b.created
	}
	return b.stored
}

// writeObject writes a line for the object, what it is once stored and how it is shown; then one for each case.
func (k *kind) writeObject(lines *json.Encoder, object any, groups []group, seen refusals) error {
	first, err := k.ask("", object, nil)
	if err != nil {
		return err
	}
	if first.refused != nil {
		return fmt.Errorf("upstream refuses it: %v", first.causes)
	}
	stored := first
	if state := object.(map[string]any)["status"]; state != nil && k.subresources["status"] != nil {
		if stored, err = k.ask("status", with(first.object, change{"/status", state}), first.object); err != nil {
			return err
		}
		if stored.refused != nil {
			return fmt.Errorf("upstream refuses its status: %v", stored.causes)
		}
	}
	columns, err := k.columns(stored.object)
	if err != nil {
		return err
	}
	line := map[string]any{"sent": object, "created": first.object, "stored": stored.object}
	if columns != nil {
		line["columns"], line["row"] = columns, stored.row
	}
	if err := lines.Encode(line); err != nil {
		return err
	}
	b := base{k, lines, first.object, stored.object, stored.row}
	typed, err := k.scheme.New(gvkOf(object))
	if err != nil {
		return err
	}
	of := reflect.TypeOf(typed).Elem()
	if err := b.writeSample(of); err != nil {
		return err
	}
	if err := b.writeSearch(of, seen); err != nil {
		return err
	}
	return b.writeGroups(groups)
}

// writeSample writes some changes of each way, whatever comes of them.
func (b *base) writeSample(of reflect.Type) error {
	all := append(b.changes(usual, of, b.created), b.fuzzed(gvkOf(b.created), b.created)...)
	var accepted []change
	for _, c := range pick(all, createsMax, outside("status")) {
		refused, err := b.line("", c)
		if err != nil {
			return err
		}
		if !refused {
			accepted = append(accepted, c)
		}
	}
	for _, pair := range pairs(accepted) {
		if _, err := b.line("", pair...); err != nil {
			return err
		}
	}
	all = b.changes(usual, of, b.stored)
	ways := map[string]func(change) bool{"update": outside("status")}
	for subresource := range b.subresources {
		ways[subresource] = outside("metadata")
		if subresource == "status" {
			ways[subresource] = inStatus
		}
	}
	for _, way := range sorted(ways) {
		for _, c := range pick(all, updatesMax, ways[way]) {
			if _, err := b.line(way, c); err != nil {
				return err
			}
		}
	}
	return nil
}

// changed is the object of a request: the base with changes, their long values written out.
func (b *base) changed(way string, set ...change) any {
	object := b.of(way)
	for _, c := range set {
		object = with(object, change{c.at, expand(c.value)})
	}
	return object
}

// line writes one case: the changes of the object, and what comes of them. It says whether the object is refused.
func (b *base) line(way string, set ...change) (bool, error) {
	object, changed := b.changed(way, set...), map[string]any{}
	for _, c := range set {
		changed[c.at] = c.value
	}
	got, err := b.ask(way, object, b.stored)
	if err != nil {
		// Upstream fails on its own account: there is nothing to learn.
		return true, nil
	}
	line := map[string]any{"set": changed}
	if way != "" {
		line["by"] = way
	}
	if got.refused != nil {
		line["refused"] = got.refused
		return true, b.lines.Encode(line)
	}
	made, cells := map[string]any{}, map[string]any{}
	differences(object, got.object, "", made)
	for i, cell := range got.row {
		if !equal(cell, b.row[i]) {
			cells[fmt.Sprint(i)] = cell
		}
	}
	if len(made) > 0 {
		line["made"] = made
	}
	if len(cells) > 0 {
		line["cells"] = cells
	}
	// Of a long object it is enough to know that it is accepted.
	if data, _ := json.Marshal([]any{made, cells}); len(data) > madeBytesMax {
		delete(line, "made")
		delete(line, "cells")
		line["accepted"] = true
	} else if len(got.warnings) > 0 && len(got.warnings) <= warningsMax {
		line["warnings"] = got.warnings
	}
	return false, b.lines.Encode(line)
}

// changes of the object; of its metadata only what kinds have rules for.
func (k *kind) changes(from samples, of reflect.Type, object any) []change {
	out := []change{
		{"/metadata/name", "b"}, {"/metadata/name", "B"}, {"/metadata/name", "a.b"}, {"/metadata/name", "a:b"},
		{"/metadata/name", strings.Repeat("a", 53)}, {"/metadata/name", strings.Repeat("a", 64)},
		{"/metadata/name", strings.Repeat("a", 254)}, {"/metadata/labels", map[string]any{"a": "b"}},
		{"/metadata/annotations", map[string]any{"a": "b"}},
	}
	for _, c := range from.changes(of, nil, "", plain(object), true) {
		isMeta := strings.HasPrefix(c.at, "/metadata/")
		if c.at != "" && c.at != "/metadata" && (!isMeta || k.plural == "configmaps") && !decidedBefore(k.plural, c.at) {
			out = append(out, c)
		}
	}
	return out
}

// decidedBefore says whether a field is settled before a strategy sees the object: in the request's handler, or, for the
// addresses of services, by their allocation.
func decidedBefore(plural, at string) bool {
	places := []string{"/metadata/managedFields", "/metadata/namespace", "/metadata/selfLink"}
	if plural == "services" {
		places = append(places, "/spec/clusterIP", "/spec/ipFamilies", "/spec/ipFamilyPolicy")
	}
	return at == "/spec" && plural == "services" || slices.ContainsFunc(places, func(place string) bool {
		return strings.HasPrefix(at, place)
	})
}

// fuzzed puts parts of objects that upstream's fuzzer made into the object.
func (k *kind) fuzzed(gvk schema.GroupVersionKind, object any) []change {
	var out []change
	funcs := fuzzer.MergeFuzzerFuncs(apitesting.FuzzerFuncs)
	filler := fuzzer.FuzzerFor(funcs, rand.NewSource(seed), k.codecs())
	for range fuzzedObjects {
		typed, err := k.scheme.New(gvk.GroupKind().WithVersion(runtime.APIVersionInternal))
		if err != nil {
			return nil
		}
		filler.Fill(typed)
		made, err := k.encode(typed)
		if err != nil {
			continue
		}
		made = plain(made)
		for name, part := range made.(map[string]any) {
			if name == "metadata" || name == "status" || name == "kind" || name == "apiVersion" {
				continue
			}
			out = append(out, small("/"+name, part)...)
		}
	}
	return slices.DeleteFunc(out, func(c change) bool { return !hasParent(object, c.at) || decidedBefore(k.plural, c.at) })
}

// small are the parts of a value that are short enough to be written down.
func small(at string, value any) []change {
	if data, _ := json.Marshal(value); len(data) <= fuzzedBytesMax {
		return []change{{at, value}}
	}
	fields, ok := value.(map[string]any)
	if !ok {
		return nil
	}
	var out []change
	for _, name := range sorted(fields) {
		out = append(out, small(at+"/"+escape(name), fields[name])...)
	}
	return out
}

// pick takes so many of the changes, always the same ones: those with the smallest hash.
func pick(all []change, countMax int, wanted func(change) bool) []change {
	type hashed struct {
		change
		hash uint64
		text string
	}
	var list []hashed
	for _, c := range all {
		if !wanted(c) {
			continue
		}
		value, _ := json.Marshal(c.value)
		text := c.at + " " + string(value)
		hash := fnv.New64a()
		hash.Write([]byte(text))
		list = append(list, hashed{c, hash.Sum64(), text})
	}
	slices.SortFunc(list, func(a, b hashed) int {
		if a.hash < b.hash {
			return -1
		}
		return 1
	})
	list = slices.CompactFunc(list, func(a, b hashed) bool { return a.text == b.text })
	list = list[:min(len(list), countMax)]
	slices.SortFunc(list, func(a, b hashed) int { return strings.Compare(a.text, b.text) })
	out := make([]change, len(list))
	for i := range list {
		out[i] = list[i].change
	}
	return out
}

// pairs of changes in different places.
func pairs(of []change) [][]change {
	var out [][]change
	random := rand.New(rand.NewSource(seed))
	for range min(pairsMax, len(of)) {
		a, b := of[random.Intn(len(of))], of[random.Intn(len(of))]
		// In the order of their places, as whoever reads the file makes them.
		if a.at > b.at {
			a, b = b, a
		}
		if !strings.HasPrefix(b.at, a.at) {
			out = append(out, []change{a, b})
		}
	}
	return out
}

func outside(part string) func(change) bool {
	return func(c change) bool { return c.at != "/"+part && !strings.HasPrefix(c.at, "/"+part+"/") }
}

func inStatus(c change) bool { return !outside("status")(c) }

func sorted[V any](of map[string]V) []string {
	keys := make([]string, 0, len(of))
	for key := range of {
		keys = append(keys, key)
	}
	slices.Sort(keys)
	return keys
}
