package promise

import (
	"fmt"
	"go/types"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// namesFile has the exported names of all releases, with their types. Release 0.5.0 has changed
// some types of 0.4.0. Go cannot have both, so the file has the later ones.
const namesFile = "names.txt"

// newNames are the exported names that no release has yet, each with the reason why it cannot be in
// a package of internal. The next release will promise them permanently, so keep this list short.
var newNames = map[string]string{
	"cluster.Agreement":               agreementReason,
	"cluster.Newer.FindAgreement":     agreementReason,
	"cluster.NewerOptions.Agreement":  agreementReason,
	"cluster.Local.ExistedAt":         existedReason,
	"repair/rewrite.Effect.ExistedAt": existedReason,
	"cluster.Local.Strays":            "only the plan knows which rows a new region adopts",

	"plan/problem.NoData":                  problemReason,
	"plan/problem.NoData.AllChecked":       problemReason,
	"plan/problem.NoData.Name":             problemReason,
	"plan/problem.NoData.Severity":         problemReason,
	"plan/problem.NoData.Where":            problemReason,
	"plan/problem.OtherDirectory":          problemReason,
	"plan/problem.OtherDirectory.File":     problemReason,
	"plan/problem.OtherDirectory.Name":     problemReason,
	"plan/problem.OtherDirectory.Node":     problemReason,
	"plan/problem.OtherDirectory.Setting":  problemReason,
	"plan/problem.OtherDirectory.Severity": problemReason,
	"plan/problem.OtherDirectory.StartsOn": problemReason,
	"plan/problem.OtherDirectory.Used":     problemReason,
	"plan/problem.OtherDirectory.Where":    problemReason,

	"resume.Options.ConfirmMove": "the command asks another question, and Confirm takes no text",

	"plan.Plan.LossSummary":               summaryReason,
	"plan/restart.Input.Loss":             summaryReason,
	"plan/restart.FollowUps":              summaryReason,
	"repair.ClusterResult.LossSummary":    summaryReason,
	"repair/agent.PlanFile.LossSummary":   summaryReason,
	"repair/backup.Outline.LossSummary":   summaryReason,
	"repair/agent.Result.LossSummary":     summaryReason,
	"repair/backup.Journal.LossSummary":   summaryReason,
	"repair/backup.State.LossSummary":     summaryReason,
	"resume.Result.LossSummary":           summaryReason,
	"resume/steps.Dirs.Loss":              summaryReason,
	"resume/steps.LastRepair.ForbidsTiDB": summaryReason,
	"cmd/page.Page.SetLossSummary":        summaryReason,
	"cmd/preview.Run.ForbidsTiDB":         summaryReason,

	"resume/steps.LastRepair.KeptStores": "it tells an unnamed lost store from a moved one",

	"plan/restart.Step.EnablesUnits":          fieldsReason,
	"plan/restart.Step.Problems":              fieldsReason,
	"plan/restart.Step.Tables":                fieldsReason,
	"cmd/console.App.ResultSuggests":          fieldsReason,
	"cmd/console.Doc.NoteCommand":             fieldsReason,
	"cmd/look.App.ResultSuggests":             fieldsReason,
	"cmd/look.Job.ResultSuggests":             fieldsReason,
	"repair/backup.State.Advise":              fieldsReason,
	"repair/backup.State.AdviseForDeployment": fieldsReason,

	"cluster.Options.Lags":    "it hands the planner's lagging ranges to the reader of rows",
	"cmd/preview.Run.History": "it replaces the released field Diff",

	"cmd/look.App.WithoutLinks": "collect also hands its directories to the planner",
	"cmd/look.Job.WithoutLinks": "Job embeds App",

	"cluster.ObserveTxn": "only package cluster knows the majority of a key's replicas",

	"mvcc.KeyInfo.AsUnsigned":          unsignedReason,
	"mvcc.KeyInfo.UnsignedHandle":      unsignedReason,
	"plan.TableName.UnsignedHandle":    unsignedReason,
	"tidb.TableInfo.DescribeKey":       unsignedReason,
	"tidb.TableInfo.HasUnsignedHandle": unsignedReason,

	"plan.Outage.Uncounted":               outageReason,
	"plan.NewerTxns.Last":                 outageReason,
	"plan.LastCommit":                     outageReason,
	"plan.LastCommit.RegionID":            outageReason,
	"plan.LastCommit.Table":               outageReason,
	"plan.LastCommit.TS":                  outageReason,
	"pdstate.Summary.LastCheckpoint":      outageReason,
	"engine/pd.Evidence.LastCheckpoint":   outageReason,
	"scan/show.PDEvidence.LastCheckpoint": outageReason,

	"pdstate.Feed.State":                 feedsReason,
	"pdstate.Feed.ToMySQL":               feedsReason,
	"pdstate.Summary.CDCSafePoints":      feedsReason,
	"pdstate.Summary.EtcdClusterID":      feedsReason,
	"engine/pd.Evidence.CDCSafePoints":   feedsReason,
	"engine/pd.Evidence.EtcdClusterID":   feedsReason,
	"scan/show.PDEvidence.CDCSafePoints": feedsReason,
	"scan/show.PDEvidence.EtcdClusterID": feedsReason,
	"engine/pd.PauseFeeds":               feedsReason,
	"engine/pd/api.Client.PauseFeeds":    feedsReason,
	"plan/restart.Step.SafePoint":        feedsReason,
	"plan/restart.Step.WithPausedFeeds":  feedsReason,
	"plan/restart.AfterOnlineRecovery":   feedsReason,

	"plan.Outage.OnlyIndexesMissing":      "it carries a fact of the planner to the deleted-rows file",
	"plan/restart.Tools.StartsClients":    "the planner must not guess the kind of a deployment",
	"plan/restart.Tools.StartsNewStores":  "the planner must not guess the kind of a deployment",
	"plan/restart.Relaxation.KeepsVoters": "resume stores it, to order the steps of a scale-out",

	"export.Cluster.AddOtherKeys": "it widens the keys that the released methods of its type read",

	"engine.Layout.Given":              lastConfigReason,
	"engine.Layout.LastAPI":            lastConfigReason,
	"engine/crypt.Dict.Uses":           lastConfigReason,
	"engine/rocks/options.Options.API": lastConfigReason,
	"plan/release.Store.Shown":         lastConfigReason,

	"plan/release.Version.RecoversOnlineWithTiFlash": releaseReason,
	"plan/release.Version.RecoversOnlineWithMerge":   releaseReason,
}

const (
	feedsReason     = "the feeds and their steps are released types, and resume must pause them"
	problemReason   = "each problem with a name is a type of package problem"
	releaseReason   = "all facts about TiKV's releases are methods of this released type"
	unsignedReason  = "it carries the sign of a row id from the schema to a released type of keys"
	summaryReason   = "it carries the loss summary, whose type is internal, through a released type"
	fieldsReason    = "it adds a value to a released type, so that no decision reads a sentence"
	outageReason    = "it is a fact about an outage in the released formats of answers, plans and PD"
	agreementReason = "only package cluster knows the replicas of a range, and the result must " +
		"last from the preview of a rewind until its rows are saved"
	existedReason = "it hands the lookups of package rewrite to package cluster, which is below it"

	lastConfigReason = "it adds a fact to a released type, for a store without last_tikv.toml"
)

// Each exported name of each importable package of a release still exists, and has the same type.
// That includes fields and methods. Any other exported name must be in newNames.
// STORE_RELEASE=COMMIT adds the names of that release to namesFile.
func TestAPINames(t *testing.T) {
	released := readReleasedNames(t)
	if release := os.Getenv("STORE_RELEASE"); release != "" {
		maps.Copy(released, exportedNames(loadAPI(t, source(t, release))))
		var list []byte
		for _, name := range slices.Sorted(maps.Keys(released)) {
			list = fmt.Appendf(list, "%s\t%s\n", name, released[name])
		}
		must(t, os.WriteFile(namesFile, list, 0o644))
	}
	root, err := fixtures.ModuleRoot()
	must(t, err)
	today := exportedNames(loadAPI(t, root))
	for name := range today {
		if released[name] == "" && newNames[name] == "" {
			t.Errorf("%s is a new exported name: unexport it, move it below internal, or add it "+
				"to newNames with a reason", name)
		}
	}
	for name := range newNames {
		if today[name] == "" || released[name] != "" {
			t.Errorf("%s is released, or does not exist: delete it from newNames", name)
		}
	}
	// A type may have moved, if an alias has taken its place.
	resolveAliases := func(declaration string) string {
		return qualifiedName.ReplaceAllStringFunc(declaration, func(name string) string {
			if target, isType := strings.CutPrefix(today[name], "type "); isType {
				return target
			}
			return name
		})
	}
	normalize := func(declaration string) string {
		return internalFolders.ReplaceAllString(resolveAliases(declaration), "internal/")
	}
	for name, was := range released {
		if now := today[name]; normalize(now) != normalize(was) {
			t.Errorf("%s was released as %q, and is %q", name, was, now)
		}
	}
}

// readReleasedNames returns the content of namesFile, in the form of exportedNames.
func readReleasedNames(t *testing.T) map[string]string {
	list, err := os.ReadFile(namesFile)
	must(t, err)
	released := map[string]string{}
	for line := range strings.Lines(string(list)) {
		name, declaration, _ := strings.Cut(strings.TrimSpace(line), "\t")
		released[name] = declaration
	}
	return released
}

var qualifiedName = regexp.MustCompile(`[\w/]+\.\w+`)

// No other module can import a package of internal, so its folder is no part of the promise.
var internalFolders = regexp.MustCompile(`\binternal/(\w+/)+`)

// exportedNames maps names such as "plan/txn.Sample.Add" to their kinds and types.
func exportedNames(c *checkout) map[string]string {
	names := map[string]string{}
	for path, p := range c.packages {
		for _, name := range p.Scope().Names() {
			o := p.Scope().Lookup(name)
			if !o.Exported() {
				continue
			}
			names[path+"."+name] = describe(o)
			if _, isType := o.(*types.TypeName); !isType {
				continue
			}
			for _, member := range memberNames(o.Type()) {
				const addressable = true
				m, _, _ := types.LookupFieldOrMethod(o.Type(), addressable, p, member)
				if m != nil && m.Exported() {
					names[path+"."+name+"."+member] = describe(m)
				}
			}
		}
	}
	return names
}

// memberNames returns the names of the methods and fields of a type, also of promoted ones.
func memberNames(t types.Type) (names []string) {
	if pointer, ok := t.(*types.Pointer); ok {
		t = pointer.Elem()
	}
	for _, receiver := range []types.Type{t, types.NewPointer(t)} {
		for m := range types.NewMethodSet(receiver).Methods() {
			names = append(names, m.Obj().Name())
		}
	}
	if s, ok := t.Underlying().(*types.Struct); ok {
		for f := range s.Fields() {
			names = append(names, f.Name())
			if f.Embedded() {
				names = append(names, memberNames(f.Type())...)
			}
		}
	}
	return names
}

// No program can depend on the name of a parameter, or on that of an unexported type.
var (
	parameterName  = regexp.MustCompile(`(\(|, )\w+ `)
	unexportedType = regexp.MustCompile(`(\w)\.[a-z]\w*([^\w/.]|$)`)
)

// describe returns the kind and the type of an object: "var []mvcc.TS".
func describe(o types.Object) string {
	text := strings.ReplaceAll(types.Unalias(o.Type()).String(), module, "")
	text = unexportedType.ReplaceAllString(parameterName.ReplaceAllString(text, "$1"), "$1._$2")
	// A single result has parentheses only if it has a name.
	text = singleResult.ReplaceAllString(text, ") $1")
	switch o.(type) {
	case *types.Const:
		return "const " + text
	case *types.Var:
		return "var " + text
	case *types.TypeName:
		return "type " + text
	}
	return text
}

var singleResult = regexp.MustCompile(`\) \(((?:[^(),]|\([^()]*\))*)\)`)
