package main

import (
	"regexp"
	"strconv"
	"strings"
)

// Long values are written in short, in the cases and in the answers; the test of our side expands them as `expand` does:
//
//	a<b*3>c                             abbbc
//	{times: 2, item: a#}                [a0, a1]
//	{times: 2, entry: {a#: b}}          {a0: b, a1: b}

var repetition = regexp.MustCompile(`<([^<>*]+)\*([0-9]+)>`)

// expand writes the long values within a value out.
func expand(value any) any {
	return rewrite(value, "#")
}

// rewrite expands a value that is part of the item or entry with this number.
func rewrite(value any, number string) any {
	switch value := value.(type) {
	case string:
		return repetition.ReplaceAllStringFunc(strings.ReplaceAll(value, "#", number), func(short string) string {
			parts := repetition.FindStringSubmatch(short)
			count, _ := strconv.Atoi(parts[2])
			return strings.Repeat(parts[1], count)
		})
	case []any:
		out := make([]any, len(value))
		for i, item := range value {
			out[i] = rewrite(item, number)
		}
		return out
	case map[string]any:
		times, isLong := value["times"].(float64)
		if isLong && value["item"] != nil {
			out := make([]any, int(times))
			for i := range out {
				out[i] = rewrite(value["item"], strconv.Itoa(i))
			}
			return out
		}
		out := map[string]any{}
		add := func(entries map[string]any, number string) {
			for key, inner := range entries {
				out[rewrite(key, number).(string)] = rewrite(inner, number)
			}
		}
		if !isLong {
			add(value, number)
		}
		for i := range int(times) {
			add(children(value["entry"]), strconv.Itoa(i))
		}
		return out
	default:
		return value
	}
}

// repeated is a long list or map; `part` is `item` or `entry`.
func repeated(part string, value any) any {
	return map[string]any{"times": float64(manyItems), part: value}
}

// numbered makes the copies of a list's item differ, where it is a text or has a name.
func numbered(item any) any {
	if text, ok := item.(string); ok {
		return text + "#"
	}
	if name, ok := children(item)["name"].(string); ok {
		return with(item, change{"/name", name + "#"})
	}
	return item
}
