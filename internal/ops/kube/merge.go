package kube

import (
	"cmp"
	"encoding/json"
	"slices"
)

// fieldOf returns a field of a JSON object, or of the objects in it; nil if there is none.
func fieldOf(value json.RawMessage, path ...string) json.RawMessage {
	for _, name := range path {
		var fields map[string]json.RawMessage
		if json.Unmarshal(value, &fields) != nil {
			return nil
		}
		value = fields[name]
	}
	return value
}

// stringOf returns a JSON string; "" for any other value.
func stringOf(value json.RawMessage) (s string) {
	_ = json.Unmarshal(value, &s) // s stays empty
	return s
}

// overlay lays one part of a pod over another, as tidb-operator v2 does. Objects are merged by
// their fields, and lists by the keys of their items. In all other cases, over wins.
func overlay(under, over json.RawMessage) json.RawMessage {
	if len(over) == 0 || string(over) == "null" {
		return under
	}
	var fields, overFields map[string]json.RawMessage
	if json.Unmarshal(under, &fields) == nil && fields != nil &&
		json.Unmarshal(over, &overFields) == nil {
		for name, value := range overFields {
			fields[name] = overlay(fields[name], value)
		}
		return encode(fields)
	}
	return overlayList(under, over)
}

// overlayList merges two lists by the keys of their items. It returns over if one of the two is no
// list, or if an item of over has no key.
func overlayList(under, over json.RawMessage) json.RawMessage {
	var items, overItems []json.RawMessage
	if json.Unmarshal(under, &items) != nil || json.Unmarshal(over, &overItems) != nil {
		return over
	}
	for _, item := range overItems {
		key := keyOf(item)
		if key == "" {
			return over
		}
		i := slices.IndexFunc(items, func(other json.RawMessage) bool {
			return keyOf(other) == key
		})
		if i < 0 {
			items = append(items, item)
		} else {
			items[i] = overlay(items[i], item)
		}
	}
	return encode(items)
}

// keyOf returns what identifies a mount, a volume, a container or a variable in its list.
func keyOf(item json.RawMessage) string {
	return cmp.Or(stringOf(fieldOf(item, "mountPath")), stringOf(fieldOf(item, "name")))
}
