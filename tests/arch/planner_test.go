package arch

import (
	"cmp"
	"errors"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path"
	"slices"
	"strings"
	"testing"
)

// maxMethods bounds the methods that are declared on one type below plan.
const maxMethods = 100

// ownerOf returns the type of a method, or the name of a function.
func ownerOf(f *ast.FuncDecl) string {
	if f.Recv == nil {
		return f.Name.Name
	}
	return strings.TrimPrefix(types.ExprString(f.Recv.List[0].Type), "*")
}

func TestTypesOfPlanAreSmall(t *testing.T) {
	methods := map[string]int{}
	for _, s := range sources(t, ".go") {
		if s.isTest() || !below(s.name, "internal/plan") {
			continue
		}
		for _, d := range parse(t, s).Decls {
			if f, ok := d.(*ast.FuncDecl); ok && f.Recv != nil {
				methods[path.Dir(s.name)+"."+ownerOf(f)]++
			}
		}
	}
	for name, n := range methods {
		if n > maxMethods {
			t.Errorf("%s has %d methods, at most %d", name, n, maxMethods)
		}
	}
}

// plannerSteps has the types that each step of internal/plan/planner/decide returns, and the
// functions and types that make up the step.
var plannerSteps = []struct{ results, code string }{
	{"Input borrowedLog", "Input borrowedLog completeLogs unpackUnsettled newSettledTester"},
	{"replicaSet RegionReplicas outcome regionChange", "replicaSet chooseReplicas"},
	{"keyMap share AssignedRange candidateRange",
		"keyMap replicaSet divideKeys divide appendRange"},
	{"logEnds", "logEnds findEnds newLogEnds"},
	{"transactions MissingKey", "transactions txnJudge"},
	{"clusterHealth regionHealth", "clusterHealth judgeRegions"},
	{"changes effects", "changePlanner planChanges"},
	{"Result", "Run ChooseOnly"},
}

// onlyPackage is an importer that has one package.
type onlyPackage struct{ pkg *types.Package }

func (o *onlyPackage) Import(name string) (*types.Package, error) {
	if o.pkg == nil || path.Base(name) != o.pkg.Name() {
		return nil, errors.ErrUnsupported
	}
	return o.pkg, nil
}

// Go has no read-only pointers. So this test looks at each assignment to a field, in the steps and
// in the readers of their result.
func TestStepsSetOnlyTheirOwnResults(t *testing.T) {
	set := token.NewFileSet()
	var files []*ast.File
	// Without their imports the packages have errors, but the fields of decide still resolve.
	info, steps := &types.Info{Uses: map[*ast.Ident]types.Object{}}, new(onlyPackage)
	for _, dir := range []string{"planner/decide", "planner/lossanalysis", "planner"} {
		first := len(files)
		for _, s := range sources(t, ".go") {
			if !s.isTest() && path.Dir(s.name) == "internal/plan/"+dir {
				f, err := parser.ParseFile(set, s.name, s.text, 0)
				if err != nil {
					t.Fatal(err)
				}
				files = append(files, f)
			}
		}
		config := types.Config{Importer: steps, Error: func(error) {}}
		checked, _ := config.Check(dir, set, files[first:], info)
		steps.pkg = cmp.Or(steps.pkg, checked)
	}
	pkg := steps.pkg
	setters := map[types.Object][]string{}
	for _, step := range plannerSteps {
		for name := range strings.FieldsSeq(step.results) {
			result := pkg.Scope().Lookup(name).Type().Underlying().(*types.Struct)
			for field := range result.Fields() {
				setters[field] = strings.Fields(step.code)
			}
		}
	}
	for _, file := range files {
		for _, d := range file.Decls {
			f, ok := d.(*ast.FuncDecl)
			if !ok {
				continue
			}
			for _, field := range assignedFields(f) {
				if allowed := setters[info.Uses[field]]; allowed != nil &&
					!slices.Contains(allowed, ownerOf(f)) {
					t.Errorf("%s: only %v may set %s", set.Position(field.Pos()), allowed, field)
				}
			}
		}
	}
}

// assignedFields returns each name on the left side of an assignment: b and c for a.b[i].c = 0.
func assignedFields(f *ast.FuncDecl) (fields []*ast.Ident) {
	var add func(ast.Expr)
	add = func(target ast.Expr) {
		switch e := target.(type) {
		case *ast.SelectorExpr:
			fields = append(fields, e.Sel)
			add(e.X)
		case *ast.IndexExpr:
			add(e.X)
		case *ast.StarExpr:
			add(e.X)
		}
	}
	for n := range ast.Preorder(f) {
		switch s := n.(type) {
		case *ast.AssignStmt:
			for _, target := range s.Lhs {
				add(target)
			}
		case *ast.IncDecStmt:
			add(s.X)
		}
	}
	return fields
}

// The rules of check read what its examiner has found. If one of them changed that, their order
// would decide the advice.
func TestRulesOfCheckOnlyRead(t *testing.T) {
	set := token.NewFileSet()
	for _, s := range sources(t, ".go") {
		if s.isTest() || path.Dir(s.name) != "internal/ops/recommend" {
			continue
		}
		file, err := parser.ParseFile(set, s.name, s.text, 0)
		if err != nil {
			t.Fatal(err)
		}
		for _, d := range file.Decls {
			f, ok := d.(*ast.FuncDecl)
			if !ok || ownerOf(f) != "recommender" {
				continue
			}
			own := f.Recv.List[0].Names[0].Name + "."
			for n := range ast.Preorder(f) {
				var changed []ast.Expr
				switch n := n.(type) {
				case *ast.AssignStmt:
					changed = n.Lhs
				case *ast.ExprStmt: // a call without a result, such as Add
					changed = []ast.Expr{n.X}
				}
				for _, e := range changed {
					if strings.HasPrefix(types.ExprString(e), own) {
						t.Errorf("%s: a rule changes its input", set.Position(e.Pos()))
					}
				}
			}
		}
	}
}
