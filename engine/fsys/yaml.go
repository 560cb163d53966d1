package fsys

import (
	"fmt"

	"go.yaml.in/yaml/v3"
)

// MaxKeys bounds the keys of a TOML file, and of each mapping in a YAML file. Both parsers take
// quadratic time. TiKV's entire configuration has about 1,000 keys.
const MaxKeys = 10_000

// UnmarshalYAML is yaml.Unmarshal, but refuses a mapping of more than MaxKeys keys.
func UnmarshalYAML(text []byte, v any) error {
	var root yaml.Node
	if err := yaml.Unmarshal(text, &root); err != nil {
		return err
	}
	for open := []*yaml.Node{&root}; len(open) > 0; {
		n := open[0]
		if keys := len(n.Content) / 2; n.Kind == yaml.MappingNode && keys > MaxKeys {
			return fmt.Errorf("line %d: a mapping has %d keys, but the limit is %d", n.Line, keys,
				MaxKeys)
		}
		open = append(open[1:], n.Content...)
	}
	return root.Decode(v)
}
