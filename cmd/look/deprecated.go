package look

import "github.com/tikv-repair/tikv-repair/internal/verdict"

// ResultForbidsStart tells whether the result has the advice of AdviseOnStart against a start.
//
// Deprecated: it depends on the wording of the result. AdviseOnStart tells the deployment itself.
func (a *App) ResultForbidsStart() bool { return a.ResultSays(verdict.StartNoServer) }
