package promise

import (
	"bytes"
	"fmt"
	"go/ast"
	"go/format"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/exp/apidiff"

	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

const module = "github.com/tikv-repair/tikv-repair/"

// promised are the packages whose entire declarations are stored for each release. TestAPINames
// covers all importable packages.
var promised = []string{"mvcc", "raftstate", "tidb"}

// Whoever compiled against a release compiles against today's packages. STORE_RELEASE=COMMIT writes
// the API of that release to COMMIT/*.api.txt.
func TestAPI(t *testing.T) {
	if release := os.Getenv("STORE_RELEASE"); release != "" {
		for name, p := range loadAPI(t, source(t, release)).packages {
			if slices.Contains(promised, name) {
				write(t, filepath.Join(release, name+".api.txt"), declarations(p))
			}
		}
	}
	root, err := fixtures.ModuleRoot()
	must(t, err)
	today := loadAPI(t, root)
	files, err := filepath.Glob("*/*.api.txt")
	if err != nil || len(files) == 0 {
		t.Fatalf("no API of a release, %v", err)
	}
	for _, file := range files {
		name := strings.TrimSuffix(filepath.Base(file), ".api.txt")
		was := today.parse(t, file, name)
		for _, c := range apidiff.Changes(was, today.packages[name]).Changes {
			if !c.Compatible {
				t.Errorf("since %s: %s.%s", filepath.Dir(file), name, c.Message)
			}
		}
	}
}

// checkout has the types of the importable packages, and reads those of their imports.
type checkout struct {
	types.Importer
	files    *token.FileSet
	packages map[string]*types.Package
}

// loadAPI reads from a checkout what the compiler exports.
func loadAPI(t *testing.T, root string) *checkout {
	c := &checkout{files: token.NewFileSet(), packages: map[string]*types.Package{}}
	cmd := exec.Command("go", "list", "-export", "-deps", "-f", "{{.ImportPath}} {{.Export}}")
	cmd.Dir, cmd.Stderr = root, os.Stderr
	for _, name := range importable(t, root) {
		c.packages[name] = nil
		cmd.Args = append(cmd.Args, "./"+name)
	}
	list, err := cmd.Output()
	must(t, err)
	exported := map[string]string{}
	for line := range strings.Lines(string(list)) {
		path, file, _ := strings.Cut(strings.TrimSpace(line), " ")
		exported[path] = file
	}
	c.Importer = importer.ForCompiler(c.files, "gc", func(path string) (io.ReadCloser, error) {
		return os.Open(exported[path])
	})
	for name := range c.packages {
		c.packages[name], err = c.Import(module + name)
		must(t, err)
	}
	return c
}

// importable returns the packages of a checkout that another module can import, but for the tests.
func importable(t *testing.T, root string) (names []string) {
	cmd := exec.Command("go", "list", "-f", `{{if ne .Name "main"}}{{.ImportPath}}{{end}}`, "./...")
	cmd.Dir, cmd.Stderr = root, os.Stderr
	list, err := cmd.Output()
	must(t, err)
	for path := range strings.FieldsSeq(string(list)) {
		if !strings.Contains(path, "/internal/") && !strings.HasPrefix(path, module+"tests/") {
			names = append(names, strings.TrimPrefix(path, module))
		}
	}
	return names
}

// parse reads a file of declarations.
func (c *checkout) parse(t *testing.T, file, name string) *types.Package {
	f, err := parser.ParseFile(c.files, file, nil, parser.SkipObjectResolution)
	must(t, err)
	p, err := (&types.Config{Importer: c}).Check(module+name, c.files, []*ast.File{f}, nil)
	must(t, err)
	return p
}

// declarations returns the exported names of a package as Go source without function bodies, and
// the unexported types that they mention.
func declarations(p *types.Package) []byte {
	var decls bytes.Buffer
	imports := map[string]bool{}
	text := func(t types.Type) string {
		return types.TypeString(t, func(other *types.Package) string {
			if other == p {
				return ""
			}
			imports[other.Path()] = true
			return other.Name()
		})
	}
	function := func(receiver string, f *types.Func) {
		fmt.Fprintf(&decls, "func %s%s%s\n", receiver, f.Name(),
			strings.TrimPrefix(text(f.Type()), "func"))
	}
	for _, name := range p.Scope().Names() {
		switch o := p.Scope().Lookup(name).(type) {
		case *types.Const:
			kind, value := text(o.Type()), o.Val().ExactString()
			if kind == "untyped rune" {
				value = "'\\x00' + " + value
			}
			if strings.HasPrefix(kind, "untyped ") {
				kind = ""
			}
			fmt.Fprintf(&decls, "const %s %s = %s\n", name, kind, value)
		case *types.Var:
			fmt.Fprintf(&decls, "var %s %s\n", name, text(o.Type()))
		case *types.Func:
			function("", o)
		case *types.TypeName:
			if o.IsAlias() {
				fmt.Fprintf(&decls, "type %s = %s\n", name, text(types.Unalias(o.Type())))
				continue
			}
			fmt.Fprintf(&decls, "\ntype %s %s\n", name, text(o.Type().Underlying()))
			for m := range o.Type().(*types.Named).Methods() {
				if m.Exported() {
					function("("+text(m.Signature().Recv().Type())+") ", m)
				}
			}
		}
	}
	var out bytes.Buffer
	fmt.Fprintf(&out, "package %s\n\n", p.Name())
	for _, path := range slices.Sorted(maps.Keys(imports)) {
		fmt.Fprintf(&out, "import %q\n", path)
	}
	return append(out.Bytes(), decls.Bytes()...)
}

func write(t *testing.T, name string, source []byte) {
	text, err := format.Source(source)
	must(t, err)
	must(t, os.MkdirAll(filepath.Dir(name), 0o755))
	must(t, os.WriteFile(name, text, 0o644))
}
