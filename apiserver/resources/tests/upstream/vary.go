package main

import (
	"encoding/json"
	"fmt"
	"reflect"
	"strings"

	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/kube-openapi/pkg/common"
	"k8s.io/kube-openapi/pkg/validation/spec"
	"k8s.io/kubernetes/pkg/generated/openapi"
)

const (
	// Structs within one that the object does not have.
	absentDepthMax = 3
	// Items of a list that are varied.
	itemsMax = 12
)

// change puts a value to a place (a JSON pointer whose parent exists); nil removes what is there.
type change struct {
	at    string
	value any
}

var definitions = openapi.GetOpenAPIDefinitions(func(path string) spec.Ref { return spec.MustCreateRef(path) })

// The values of types that write themselves.
var leaves = map[reflect.Type][]any{
	reflect.TypeFor[metav1.Time]():          {"2010-01-01T00:00:00Z"},
	reflect.TypeFor[metav1.MicroTime]():     {"2010-01-01T00:00:00.000000Z"},
	reflect.TypeFor[metav1.Duration]():      {"1m0s", "-1s"},
	reflect.TypeFor[resource.Quantity]():    {"1", "0", "-1", "1500m", "1Gi"},
	reflect.TypeFor[intstr.IntOrString]():   {1, 0, -1, 70000, "a", "50%", "101%", "B c"},
	reflect.TypeFor[runtime.RawExtension](): {map[string]any{"a": "b"}},
	reflect.TypeFor[metav1.FieldsV1]():      {map[string]any{}},
}

// samples are the values that plain fields are given; the first of each sort is a likely one.
type samples struct {
	texts, numbers []any
	// Lists and maps are also made long.
	long bool
}

var usual = samples{texts: []any{"a", "", "B/c d", "1.2.3.4", strings.Repeat("a", 64)}, numbers: []any{1, 0, -1, 5, 100000}}

// field is one field of a struct as JSON names it.
type field struct {
	name     string
	of       reflect.Type
	required bool
	enum     []any
}

// fields of a struct, those of embedded structs among them.
func fields(t reflect.Type) []field {
	var out []field
	properties := map[string]spec.Schema{}
	if named, ok := reflect.Zero(t).Interface().(interface{ OpenAPIModelName() string }); ok {
		properties = definition(named.OpenAPIModelName()).Schema.Properties
	}
	for i := range t.NumField() {
		f := t.Field(i)
		name, options, _ := strings.Cut(f.Tag.Get("json"), ",")
		if f.Type == reflect.TypeFor[metav1.TypeMeta]() || name == "-" {
			continue
		}
		if name == "" {
			if embedded := element(f.Type); embedded.Kind() == reflect.Struct {
				out = append(out, fields(embedded)...)
			}
			continue
		}
		schema := properties[name]
		enum := schema.Enum
		if schema.Items != nil && schema.Items.Schema != nil {
			enum = schema.Items.Schema.Enum
		}
		out = append(out, field{name, f.Type, !strings.Contains(options, "omitempty"), enum})
	}
	return out
}

func definition(name string) common.OpenAPIDefinition { return definitions[name] }

func element(t reflect.Type) reflect.Type {
	if t.Kind() == reflect.Pointer {
		return t.Elem()
	}
	return t
}

// variants are values of a type, the first of them a likely one.
func (s samples) variants(t reflect.Type, enum []any, depth int) []any {
	t = element(t)
	if values, ok := leaves[t]; ok {
		return values
	}
	switch t.Kind() {
	case reflect.String:
		if len(enum) > 0 {
			return append(append([]any{}, enum...), "x", "")
		}
		return s.texts
	case reflect.Bool:
		return []any{true, false}
	case reflect.Int32, reflect.Int64, reflect.Int:
		return s.numbers
	case reflect.Float64:
		return []any{1.5}
	case reflect.Slice:
		if t.Elem().Kind() == reflect.Uint8 {
			return []any{"YWJj", ""}
		}
		out := []any{}
		items := s.variants(t.Elem(), enum, depth-1)
		for _, item := range items {
			out = append(out, []any{item})
		}
		if s.long {
			out = append(out, repeated("item", numbered(items[0])))
		}
		return append(out, []any{}, []any{items[0], items[0]})
	case reflect.Map:
		out := []any{}
		for _, value := range s.variants(t.Elem(), enum, depth-1) {
			out = append(out, map[string]any{"a": value})
		}
		first := s.variants(t.Elem(), enum, depth-1)[0]
		for _, key := range []string{"B/c d", "cpu", "storage", "example.com/a"} {
			out = append(out, map[string]any{key: first})
		}
		if s.long {
			out = append(out, repeated("entry", map[string]any{"a#": first}))
		}
		return append(out, map[string]any{})
	case reflect.Struct:
		out := []any{s.likely(t, depth), map[string]any{}}
		if depth <= 0 {
			return out
		}
		for _, f := range fields(t) {
			for _, value := range s.variants(f.of, f.enum, depth-1) {
				object := s.likely(t, depth)
				object[f.name] = value
				out = append(out, object)
			}
		}
		return out
	default:
		return []any{map[string]any{}}
	}
}

// likely is a struct with the fields that it must have.
func (s samples) likely(t reflect.Type, depth int) map[string]any {
	object := map[string]any{}
	for _, f := range fields(t) {
		if f.required && depth > 0 {
			object[f.name] = s.variants(f.of, f.enum, 0)[0]
		}
	}
	return object
}

// changes of a value and of all that is in it. What is absent is varied if `full`.
func (s samples) changes(t reflect.Type, enum []any, at string, present any, full bool) []change {
	t = element(t)
	var out []change
	add := func(value any) {
		if !equal(value, present) {
			out = append(out, change{at, value})
		}
	}
	if present != nil {
		add(nil)
	}
	switch value := present.(type) {
	case map[string]any:
		if _, leaf := leaves[t]; leaf {
			break
		}
		if t.Kind() == reflect.Map {
			for _, key := range sorted(value) {
				out = append(out, s.changes(t.Elem(), enum, at+"/"+escape(key), value[key], false)...)
			}
			break
		}
		if t.Kind() != reflect.Struct {
			return out
		}
		for _, f := range fields(t) {
			if inner, ok := value[f.name]; ok || full {
				out = append(out, s.changes(f.of, f.enum, at+"/"+f.name, inner, full)...)
			}
		}
		return out
	case []any:
		if t.Kind() != reflect.Slice || len(value) == 0 {
			break
		}
		add([]any{})
		if s.long {
			add(repeated("item", numbered(value[0])))
		}
		add(append([]any{value[0]}, value...))
		for i, item := range value[:min(len(value), itemsMax)] {
			out = append(out, s.changes(t.Elem(), enum, fmt.Sprintf("%s/%d", at, i), item, full && i == 0)...)
		}
		return out
	}
	for _, value := range s.variants(t, enum, absentDepthMax) {
		add(value)
	}
	return out
}

func escape(key string) string {
	return strings.ReplaceAll(strings.ReplaceAll(key, "~", "~0"), "/", "~1")
}

func equal(a, b any) bool {
	x, _ := json.Marshal(a)
	y, _ := json.Marshal(b)
	return string(x) == string(y)
}
