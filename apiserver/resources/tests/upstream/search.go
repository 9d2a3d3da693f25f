package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"path"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const (
	// Beyond most bounds, and each unlike any other number of a case.
	manyBytes   = 5003
	manyItems   = 307
	largeNumber = 100003
	// The end of a message tells one refusal of a field from another; its beginning repeats the value.
	messageEndBytes = 30
)

var (
	// unusual adds what breaks the rules of paths, addresses and sizes.
	unusual = samples{
		texts:   append(slices.Clone(usual.texts), "/a", "../a", " a", "127.0.0.1", fmt.Sprintf("<a*%d>", manyBytes)),
		numbers: []any{1, 0, -1, 5, largeNumber},
		long:    true,
	}
	large    = regexp.MustCompile(fmt.Sprintf(`\b(%d|%d|%d)\b`, manyBytes, manyItems, largeNumber))
	bound    = regexp.MustCompile(`(?:than|most|and|exceed|to|under|<=) ([0-9]+)\b`)
	variable = regexp.MustCompile(`"[^"]*"|\[[^\]]*\]|\{.*\}|[0-9]+`)
)

// refusals are those that a written case shows, each as its type, its field and the words of its message.
type refusals map[string]bool

func signature(cause metav1.StatusCause) string {
	// Long enough for the end of the message, short enough to be quick.
	words := variable.ReplaceAllString(cause.Message[max(0, len(cause.Message)-manyBytes/2):], "")
	field := variable.ReplaceAllString(cause.Field, "")
	return string(cause.Type) + field[:min(len(field), manyItems)] + words[max(0, len(words)-messageEndBytes):]
}

// trial is a change that upstream refuses, with the signature and message of each cause.
type trial struct {
	change
	text     string
	messages map[string]string
}

// writeSearch tries every change of the object, and writes those that are refused as no case of the kind was before.
func (b *base) writeSearch(of reflect.Type, seen refusals) error {
	// Pods show the rules of a template. A schema has the same rules at every depth, so its cases are written by hand.
	elsewhere := func(c change) bool {
		return strings.Contains(c.at, "/template/spec/") || strings.Contains(c.at, "/openAPIV3Schema")
	}
	creates := slices.DeleteFunc(b.changes(unusual, of, b.created), func(c change) bool { return inStatus(c) || elsewhere(c) })
	accepted, err := b.search("", creates, seen)
	if err != nil {
		return err
	}
	// An update has rules of its own only for values that are right in themselves; the first of each place will do.
	updates := slices.CompactFunc(accepted, func(a, b change) bool { return a.at == b.at && a.value != nil })
	if _, err = b.search("update", updates, seen); err != nil || b.subresources["status"] == nil {
		return err
	}
	_, err = b.search("status", slices.DeleteFunc(b.changes(unusual, of, b.stored), outside("status")), seen)
	return err
}

// search writes the simplest change for each new refusal. It returns the changes that are accepted.
func (b *base) search(way string, all []change, seen refusals) (accepted []change, err error) {
	var trials []trial
	for _, c := range slices.DeleteFunc(all, hasEmptyLifecycle) {
		if *exhaustive {
			if _, err := b.line(way, c); err != nil {
				return nil, err
			}
		}
		_, fault := b.validate(way, b.changed(way, c), b.stored, &warnings{})
		if fault == nil {
			accepted = append(accepted, c)
			continue
		}
		got, _ := refusal(fault)
		text, _ := json.Marshal(c.value)
		t := trial{c, string(text), map[string]string{}}
		for _, cause := range got.causes {
			t.messages[signature(cause)] = strings.Clone(cause.Message[max(0, len(cause.Message)-manyItems):])
		}
		trials = append(trials, t)
	}
	slices.SortStableFunc(trials, func(a, b trial) int {
		return cmp.Or(cmp.Compare(len(a.messages), len(b.messages)), cmp.Compare(a.size(), b.size()))
	})
	for _, t := range trials {
		for _, c := range t.cases(seen) {
			if _, err := b.line(way, c); err != nil {
				return nil, err
			}
		}
	}
	return accepted, nil
}

// hasEmptyLifecycle finds a difference that docs/reference/api.md names, and that would show as refusals of every sort.
func hasEmptyLifecycle(c change) bool {
	text, _ := json.Marshal(map[string]any{path.Base(c.at): c.value})
	return strings.Contains(string(text), `"lifecycle":{}`)
}

// size is about the work that a change makes.
func (t trial) size() int {
	return len(t.text) + manyBytes*len(large.FindAllString(t.text, -1))
}

// cases is nothing if all refusals of the trial are known. For a value beyond a bound that a new message names, it is the
// values at the bound and just past it; else the change itself.
func (t trial) cases(seen refusals) []change {
	var sizes []int
	isNew := false
	tried, _ := strconv.Atoi(large.FindString(t.text))
	for key, message := range t.messages {
		if seen[key] {
			continue
		}
		seen[key] = true
		known := len(sizes)
		for _, match := range bound.FindAllStringSubmatch(message, -1) {
			if size, _ := strconv.Atoi(match[1]); 0 < size && size < tried {
				sizes = append(sizes, size, size+1)
			}
		}
		isNew = isNew || len(sizes) == known
	}
	var out []change
	if isNew {
		out = append(out, t.change)
	}
	slices.Sort(sizes)
	for _, size := range slices.Compact(sizes) {
		var value any
		if json.Unmarshal([]byte(large.ReplaceAllString(t.text, strconv.Itoa(size))), &value) == nil {
			out = append(out, change{t.at, value})
		}
	}
	return out
}
