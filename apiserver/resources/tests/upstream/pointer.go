package main

import (
	"bytes"
	"encoding/json"
	"reflect"
	"strconv"
	"strings"
)

// with is a copy of the object in which a change was made.
func with(object any, c change) any {
	return put(object, strings.Split(c.at, "/")[1:], c.value)
}

func put(object any, path []string, value any) any {
	if len(path) == 0 {
		return value
	}
	key := unescape(path[0])
	switch object := object.(type) {
	case map[string]any:
		out := make(map[string]any, len(object))
		for k, v := range object {
			out[k] = v
		}
		out[key] = put(out[key], path[1:], value)
		if out[key] == nil {
			delete(out, key)
		}
		return out
	case []any:
		out := append([]any{}, object...)
		i, err := strconv.Atoi(key)
		if err != nil || i >= len(out) {
			return out
		}
		if out[i] = put(out[i], path[1:], value); out[i] == nil {
			return append(out[:i], out[i+1:]...)
		}
		return out
	default:
		return object
	}
}

// get is the value in a place; nil if there is none.
func get(object any, at string) any {
	for _, key := range strings.Split(at, "/")[1:] {
		object = children(object)[unescape(key)]
	}
	return object
}

// hasParent says whether a value can be put to this place.
func hasParent(object any, at string) bool {
	return children(get(object, at[:strings.LastIndex(at, "/")])) != nil
}

func unescape(key string) string {
	return strings.ReplaceAll(strings.ReplaceAll(key, "~1", "/"), "~0", "~")
}

// zero is what the API does not tell from an absent value.
func zero(value any) bool {
	switch value := value.(type) {
	case nil:
		return true
	case map[string]any:
		for _, inner := range value {
			if !zero(inner) {
				return false
			}
		}
		return true
	case []any:
		return len(value) == 0
	default:
		return reflect.ValueOf(value).IsZero()
	}
}

// differences are the places where `to` is another value than `from`; null where it has none.
func differences(from, to any, at string, out map[string]any) {
	if zero(from) && zero(to) {
		return
	}
	old, new := children(from), children(to)
	a, isList := from.([]any)
	b, _ := to.([]any)
	if old == nil || new == nil || isList && len(a) != len(b) {
		if !equal(from, to) {
			out[at] = to
		}
		return
	}
	for key, value := range old {
		differences(value, new[key], at+"/"+escape(key), out)
	}
	for key, value := range new {
		if _, both := old[key]; !both {
			differences(nil, value, at+"/"+escape(key), out)
		}
	}
}

func children(value any) map[string]any {
	switch value := value.(type) {
	case map[string]any:
		return value
	case []any:
		out := map[string]any{}
		for i, item := range value {
			out[strconv.Itoa(i)] = item
		}
		return out
	default:
		return nil
	}
}

// plain is a value as JSON reads it: maps, lists, texts, numbers.
func plain(value any) any {
	data, err := json.Marshal(value)
	if err != nil {
		panic(err)
	}
	var out any
	if err := json.Unmarshal(data, &out); err != nil {
		panic(err)
	}
	return out
}

// strictly reads a value into a struct that must have all its fields.
func strictly(value, into any) error {
	data, err := json.Marshal(value)
	if err != nil {
		return err
	}
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.DisallowUnknownFields()
	return decoder.Decode(into)
}
