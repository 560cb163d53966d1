package arch

import (
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// layers are the folders of the program, from the top.
var layers = []string{"cmd", "internal/ops", "internal/repair", "internal/inspect", "internal/plan",
	"internal/rpc", "scan", "engine", "core", "tidb", "raftstate", "mvcc"}

func layerOf(dir string) int {
	return slices.IndexFunc(layers, func(layer string) bool { return below(dir, layer) })
}

// eachImport calls fn for each import of the module in the code of the program.
func eachImport(t *testing.T, fn func(file, dir string)) {
	for _, s := range sources(t, ".go") {
		if s.isTest() || below(s.name, "tests") {
			continue
		}
		if layerOf(path.Dir(s.name)) < 0 {
			t.Errorf("%s is in no layer", s.name)
		}
		for _, imp := range imports(t, parse(t, s)) {
			if dir, ours := strings.CutPrefix(imp, module); ours {
				fn(s.name, dir)
			}
		}
	}
}

func TestImportsGoDown(t *testing.T) {
	eachImport(t, func(file, dir string) {
		if layerOf(dir) < layerOf(file) {
			t.Errorf("%s imports %s, which is above it", file, dir)
		}
	})
}

// Pure code would otherwise reach files through a layer below it.
func TestPureCodeImportsPureCode(t *testing.T) {
	eachImport(t, func(file, dir string) {
		if isPure(file) && !isPure(dir) {
			t.Errorf("%s imports %s, which is not pure", file, dir)
		}
	})
}

// The manual shows the layers in their order.
func TestArchitectureHasTheLayers(t *testing.T) {
	rest := page(t, "docs/internals/architecture.md")
	for _, layer := range layers {
		var found bool
		if _, rest, found = strings.Cut(rest, "\n| `"+layer+"` |"); !found {
			t.Fatalf("architecture.md is missing the layer %s, or has it too early", layer)
		}
	}
}

// Each package begins with one comment that says its job.
func TestPackagesSayTheirJob(t *testing.T) {
	comments := map[string]int{}
	for _, s := range sources(t, ".go") {
		if !s.isTest() && !below(s.name, "tests") {
			dir := path.Dir(s.name)
			comments[dir] += len(packageComment.FindAll(s.text, 1))
		}
	}
	for dir, n := range comments {
		if n != 1 {
			t.Errorf("%s has %d package comments", dir, n)
		}
	}
}

var packageComment = regexp.MustCompile(`\A// (Package|Command) `)
