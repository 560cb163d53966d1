package arch

import (
	"strings"
	"testing"
)

// A function that rpc registers runs beside the data. cmd only parses flags, and prints.
func TestCmdRegistersNoQuestion(t *testing.T) {
	for _, s := range sources(t, ".go") {
		if s.isTest() || !below(s.name, "cmd") {
			continue
		}
		selectors(parse(t, s), func(pkg, name string) {
			if pkg == "rpc" && strings.HasPrefix(name, "New") && name != "NewLocal" {
				t.Errorf("%s uses rpc.%s: move the function below internal", s.name, name)
			}
		})
	}
}
