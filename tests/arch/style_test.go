package arch

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"slices"
	"testing"
)

// hidesStatement tells whether an if begins with a statement that its condition does not depend on
// visibly. A reader takes such a statement for a part of the test, but its effect outlasts the if.
func hidesStatement(s *ast.IfStmt) bool {
	var changed []ast.Expr
	switch init := s.Init.(type) {
	case nil:
		return false
	case *ast.AssignStmt:
		if init.Tok == token.DEFINE {
			return false
		}
		changed = init.Lhs
	case *ast.IncDecStmt:
		changed = []ast.Expr{init.X}
	}
	for n := range ast.Preorder(s.Cond) {
		named, ok := n.(ast.Expr)
		if ok && slices.ContainsFunc(changed, func(e ast.Expr) bool {
			return types.ExprString(e) == types.ExprString(named)
		}) {
			return false
		}
	}
	return true
}

func TestHidesStatement(t *testing.T) {
	for head, want := range map[string]bool{
		"ok":                       false,
		"x := f(); ok":             false,
		"a.x, err = f(); err != e": false,
		"n++; n > 1":               false,
		"a.x = 1; a.y":             true,
		"n++; ok":                  true,
		"f(); ok":                  true,
	} {
		f, err := parser.ParseExpr("func() { if " + head + " {} }")
		if err != nil {
			t.Fatal(err)
		}
		if got := hidesStatement(f.(*ast.FuncLit).Body.List[0].(*ast.IfStmt)); got != want {
			t.Errorf("if %s: %t", head, got)
		}
	}
}

func TestNoIfHidesAStatement(t *testing.T) {
	for _, s := range sources(t, ".go") {
		for n := range ast.Preorder(parse(t, s)) {
			if x, ok := n.(*ast.IfStmt); ok && hidesStatement(x) {
				t.Errorf("%s: put this on a line before its if: %s", s.name,
					s.text[x.Init.Pos()-1:x.Init.End()-1])
			}
		}
	}
}
