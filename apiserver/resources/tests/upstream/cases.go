package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"sigs.k8s.io/yaml"
)

// group is some cases of the folder `cases`, which has what the search does not find: rules between fields, and the edges of
// what is accepted. A file has its groups by resource and by the name of an object of the folder `objects`.
//
// Places are JSON pointers, and start at Under unless they begin with a slash. Maps on the way are made; null removes.
type group struct {
	// The ways of the request: `create` (also if there is none), `update`, or a subresource.
	By    []string `json:"by"`
	Under string   `json:"under"`
	// Changes of the stored object, before an update.
	Old map[string]any `json:"old"`
	// Changes that all cases of the group make. Without Each they are the only case.
	With map[string]any `json:"with"`
	// One case for each value of each place.
	Each map[string][]any `json:"each"`
}

// caseGroups reads the folder `cases`: groups by resource and object.
func caseGroups() (map[string]map[string][]group, error) {
	files, err := filepath.Glob("cases/*.yaml")
	if err != nil {
		return nil, err
	}
	all := map[string]map[string][]group{}
	for _, file := range files {
		data, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		var read map[string]map[string][]group
		if err := yaml.UnmarshalStrict(data, &read); err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
		for resource, objects := range read {
			if all[resource] == nil {
				all[resource] = map[string][]group{}
			}
			for name, groups := range objects {
				all[resource][name] = append(all[resource][name], groups...)
			}
		}
	}
	return all, nil
}

func (g group) place(at string) string {
	if strings.HasPrefix(at, "/") {
		return at
	}
	return strings.TrimSuffix(g.Under+"/"+at, "/")
}

func (g group) changes(values map[string]any) []change {
	var out []change
	for _, at := range sorted(values) {
		out = append(out, change{g.place(at), values[at]})
	}
	return out
}

// cases are the changes that each case of the group makes.
func (g group) cases() [][]change {
	if g.Each == nil {
		return [][]change{g.changes(g.With)}
	}
	var out [][]change
	for _, at := range sorted(g.Each) {
		for _, value := range g.Each[at] {
			out = append(out, append(g.changes(g.With), change{g.place(at), value}))
		}
	}
	return out
}

// writeGroups writes the cases of the groups, with a line for the stored object wherever that is another than before.
func (b base) writeGroups(groups []group) error {
	original := b.stored
	for _, g := range groups {
		if err := b.store(original, g.changes(g.Old)); err != nil {
			return err
		}
		if g.By == nil {
			g.By = []string{"create"}
		}
		for _, way := range g.By {
			if way = strings.TrimPrefix(way, "create"); way != "" && way != "update" && b.subresources[way] == nil {
				return fmt.Errorf("there is no subresource %s", way)
			}
			for _, set := range g.cases() {
				set = rooted(b.of(way), set)
				// A mistake in a case would otherwise pass for a refusal.
				if err := b.wellFormed(b.changed(way, set...)); err != nil {
					return fmt.Errorf("%v: %w", set, err)
				}
				if _, err := b.line(way, set...); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// store makes the stored object the original with changes, and with the defaults that they bring.
func (b *base) store(original any, set []change) error {
	object := original
	for _, c := range rooted(original, set) {
		object = with(object, change{c.at, expand(c.value)})
	}
	if err := b.wellFormed(object); err != nil {
		return fmt.Errorf("%v: %w", set, err)
	}
	internal, err := b.decode(object)
	if err != nil {
		return err
	}
	got, err := b.accepted(internal, nil)
	if err != nil || equal(got.object, b.stored) {
		return err
	}
	b.stored, b.row = got.object, got.row
	return b.lines.Encode(map[string]any{"stored": b.stored, "row": b.row})
}

// wellFormed says what keeps an object from being read: an unknown field, or a value of another type.
func (k *kind) wellFormed(object any) error {
	typed, err := k.scheme.New(gvkOf(object))
	if err != nil {
		return err
	}
	return strictly(object, typed)
}

// rooted is what the changes come to, as changes in places that lie apart and whose parents the object has.
func rooted(object any, set []change) []change {
	result, places := object, []string{}
	for _, c := range set {
		path := strings.Split(c.at, "/")
		place := ""
		for i := 2; i <= len(path); i++ {
			at := strings.Join(path[:i], "/")
			if place == "" && (i == len(path) || get(object, at) == nil) {
				place = at
			}
			if i < len(path) && get(result, at) == nil {
				result = with(result, change{at, map[string]any{}})
			}
		}
		result, places = with(result, c), append(places, place)
	}
	slices.Sort(places)
	places = slices.Compact(places)
	var out []change
	for _, place := range places {
		if !slices.ContainsFunc(places, func(outer string) bool { return strings.HasPrefix(place, outer+"/") }) {
			out = append(out, change{place, get(result, place)})
		}
	}
	return out
}
