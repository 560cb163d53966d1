package arch

import (
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// group is a layer of the program: its name, and its directories with all that is below them.
type group struct {
	name string
	dirs []string
}

// readGroups returns the groups of the diagram with which architecture.md begins, from the top.
// The page is the only list of them, so it cannot become outdated.
func readGroups(t *testing.T) []group {
	t.Helper()
	_, diagram, _ := strings.Cut(page(t, "docs/internals/architecture.md"), "```\n")
	diagram, _, _ = strings.Cut(diagram, "```")
	var groups []group
	line := regexp.MustCompile(`(?m)^  ([a-z]+) +(.+)$`)
	for _, m := range line.FindAllStringSubmatch(diagram, -1) {
		groups = append(groups, group{m[1], strings.Split(m[2], ", ")})
	}
	if len(groups) < 2 {
		t.Fatalf("the diagram of architecture.md has the groups %v", groups)
	}
	return groups
}

// Each package of the program is in a group, and imports only from it and from the groups below.
func TestGroupsImportDownwards(t *testing.T) {
	groups := readGroups(t)
	findGroup := func(dir string) int {
		return slices.IndexFunc(groups, func(g group) bool {
			return slices.ContainsFunc(g.dirs, func(d string) bool { return below(dir, d) })
		})
	}
	for _, s := range sources(t, ".go") {
		if s.isTest() || below(s.name, "tests") || below(s.name, "packaging") {
			continue
		}
		from := findGroup(path.Dir(s.name))
		if from < 0 {
			t.Errorf("%s is in no group of architecture.md", s.name)
			continue
		}
		for _, imp := range imports(t, parse(t, s)) {
			if dir, ours := strings.CutPrefix(imp, module); ours && findGroup(dir) < from {
				t.Errorf("%s imports %s, which is not in or below the group %q", s.name, dir,
					groups[from].name)
			}
		}
	}
}

// mayImport has, for each directory, the directories of the module that its non-test code may
// import, both with what is below them. The longest matching entry counts. It is stricter than
// the order of the groups. Inside an entry, each import is allowed.
var mayImport = map[string][]string{
	"cmd": {"internal/deployment/kinds", "internal/deployment/target",
		"internal/deployment/deploy", "resume", "repair", "examine", "cluster",
		"internal/dataloss/receipt", "internal/deployment/closing", "export", "compare", "scan",
		"plan", "engine/base", "mvcc", "pdstate", "raftstate"},
	// Decoding and file access are not for the command line: of the engine it sees the error
	// classes and the seam. Only the console draws the progress.
	"cmd/look": {"cmd/console", "cmd/evidence", "cmd/page", "cmd/preview", "resume", "repair",
		"cluster", "examine", "export", "internal/verdict/choice", "internal/deployment/target",
		"internal/deployment/nodestate", "internal/deployment/deploy", "internal/verdict",
		"internal/dataloss/receipt", "internal/deployment/closing", "internal/forensics",
		"cmd/internal/losstext", "internal/deployment/kinds",
		"compare", "scan", "plan", "engine/base", "mvcc", "pdstate", "raftstate"},

	"cmd/internal/losstext": {"cmd/console", "plan", "pdstate"},
	"cmd/evidence":          {"cmd/console", "plan", "mvcc"},
	"cmd/preview": {"cmd/console", "cmd/evidence", "repair", "plan", "tidb", "mvcc",
		"internal/dataloss/receipt", "internal/verdict/choice", "cmd/internal/losstext", "pdstate"},
	"cmd/page": {"cmd/console", "cmd/preview", "repair", "scan", "plan", "engine/base", "mvcc",
		"internal/verdict/choice", "cmd/internal/losstext", "raftstate"},
	"cmd/console": {"engine/base", "engine/progress", "plan/problem", "plan/text",
		"internal/process/smallpages", "internal/deployment/kinds"},
	"resume": {"repair", "scan", "plan", "engine", "mvcc", "pdstate", "raftstate",
		"internal/schema/pdschema", "tidb", "internal/deployment/resolve"},
	"internal/deployment/resolve": {},
	"repair": {"examine", "compare", "cluster", "scan", "plan", "engine", "tidb", "mvcc",
		"pdstate", "raftstate", "internal/schema/pdschema", "internal/dataloss/price",
		"internal/dataloss/receipt", "internal/schema/catalog"},
	"internal/dataloss/receipt": {"internal/dataloss/price", "cluster", "plan", "engine/base",
		"engine/progress", "internal/schema/rowjson", "internal/schema/keyprefix", "tidb", "mvcc"},
	// The loss summary. Everybody may import these two, as far as the groups allow.
	"internal/dataloss/summary":   {"plan/problem", "mvcc"},
	"internal/dataloss/summarize": {"repair/agent", "repair/rewrite", "plan", "mvcc", "pdstate"},
	"internal/schema/rowjson":     {"tidb"},
	"internal/schema/keyprefix":   {"mvcc"},
	"internal/forensics": {"export", "cluster", "scan", "plan", "engine", "tidb", "mvcc",
		"internal/schema/rowjson", "internal/schema/catalog"},
	"internal/dataloss/price": {"repair/rewrite", "cluster", "plan", "engine/base", "tidb",
		"mvcc", "internal/schema/catalog", "internal/schema/keyprefix"},
	"examine": {"compare", "export", "cluster", "scan", "plan", "engine/base", "mvcc",
		"raftstate"},
	"repair/rewrite": {"repair/report", "scan", "plan", "engine", "mvcc", "raftstate"},
	"cluster":        {"scan", "plan", "engine", "mvcc", "raftstate", "internal/schema/keyprefix"},
	"compare":        {"cluster", "scan", "plan", "engine", "mvcc", "raftstate"},
	"export": {"cluster", "scan", "plan", "engine", "tidb", "mvcc", "raftstate", "pdstate",
		"internal/schema/rowjson", "internal/schema/catalog"},
	"scan": {"internal/startup/admission", "plan", "engine", "mvcc",
		"pdstate", "raftstate"},
	"scan/masterkey": {"engine"},
	"plan": {"internal/schema/pdschema", "internal/schema/catalog", "tidb", "mvcc", "pdstate",
		"raftstate"},
	"plan/audit":   {"plan", "mvcc", "raftstate"},
	"plan/cluster": {"plan", "tidb", "mvcc", "pdstate", "raftstate"},
	// The planner uses these; they know nothing of it.
	"plan/txn": {"plan/problem", "plan/text", "mvcc", "raftstate"},
	"plan/restart": {"plan/problem", "plan/text", "mvcc", "pdstate", "raftstate",
		"internal/schema/pdschema", "tidb"},
	"plan/release": {"plan/problem", "mvcc", "raftstate"},
	"plan/problem": {"plan/text", "internal/schema/pdschema", "tidb", "mvcc", "pdstate",
		"raftstate"},
	"plan/text":             {"mvcc"},
	"remote":                {"engine/base", "engine/progress"},
	"ask":                   {"engine/base"},
	"advice":                {}, // everybody may import it
	"internal/process/caps": {}, // that, too
	"engine":                {"mvcc", "pdstate", "raftstate"},
	"tidb":                  {"mvcc"},
	"mvcc":                  {},
	"pdstate":               {"mvcc", "raftstate"},
	"raftstate":             {"mvcc"},
	// A deployment, and its two kinds.
	"internal/deployment/deploy": {"plan/problem", "engine/progress", "resume", "plan/restart",
		"engine/base", "engine/pd/api", "pdstate", "raftstate"},
	"internal/deployment/kinds": {"internal/deployment/deploy", "internal/deployment/kube", "tiup",
		"engine/base"},
	"internal/deployment/kube": {"internal/deployment/deploy", "resume", "plan/restart",
		"engine/base", "engine/progress", "engine/pd/api", "plan/problem"},
	"tiup": {"internal/deployment/deploy", "resume", "plan/restart", "engine/base",
		"engine/pd/api", "plan/problem"},
	"internal/deployment/target": {"internal/deployment/nodestate", "internal/deployment/deploy",
		"resume", "repair", "scan", "plan", "internal/deployment/pdmembers", "engine/base",
		"engine", "pdstate", "raftstate"},
	// Decisions.
	"internal/verdict": {"internal/verdict/choice", "internal/deployment/target",
		"internal/deployment/nodestate", "internal/deployment/deploy",
		"internal/deployment/pdmembers", "repair", "scan", "plan", "engine/base",
		"internal/startup/admission", "pdstate", "raftstate"},
	"internal/startup/admission": {"plan", "pdstate", "raftstate"},
	"internal/deployment/closing": {"internal/deployment/deploy", "plan/restart", "engine/base",
		"engine/pd/api", "pdstate"},
	"internal/deployment/nodestate": {"internal/deployment/deploy", "resume/steps",
		"plan/problem", "plan/text", "engine/base", "pdstate"},
	"internal/startup/location":     {"pdstate"}, // everybody above the engine may import it
	"internal/deployment/pdmembers": {"internal/deployment/deploy", "plan/problem", "pdstate"},
	"internal/schema/pdschema":      {"internal/schema/catalog", "tidb", "mvcc", "pdstate"},
	"internal/schema/catalog":       {"tidb", "mvcc"},
	"internal/verdict/choice":       {"repair", "plan", "engine/base", "mvcc"},
	// It must be initialised before all others.
	"internal/process/smallpages": {},
	// Leaves of the engine.
	"engine/base":       {},
	"engine/progress":   {"engine/base"},
	"engine/rocks/ikey": {},
	// TiKV's property collectors reach RocksDB's files through an interface: the engine of bytes
	// knows no MVCC.
	"engine/rocks": {"engine"},
	"tests": {"cmd", "resume", "repair", "cluster", "export", "compare", "scan", "plan",
		"engine", "examine", "tidb", "mvcc", "pdstate", "raftstate"},
	// A module of its own, which reads binaries and no store.
	"packaging": {},
}

// room returns the entry of mayImport for a directory.
func room(dir string) (string, bool) {
	best, found := "", false
	for r := range mayImport {
		if below(dir, r) && len(r) >= len(best) {
			best, found = r, true
		}
	}
	return best, found
}

func TestImportsAreAllowed(t *testing.T) {
	for _, s := range sources(t, ".go") {
		if s.isTest() {
			continue
		}
		from, ok := room(path.Dir(s.name))
		if !ok {
			t.Errorf("%s is in no room: give its directory an entry in mayImport", s.name)
			continue
		}
		for _, imp := range imports(t, parse(t, s)) {
			to, ours := strings.CutPrefix(imp, module)
			if !ours || below(to, from) || to == "advice" || to == "internal/process/caps" ||
				to == "internal/startup/location" && !below(from, "engine") ||
				to == "internal/dataloss/summary" || to == "internal/dataloss/summarize" ||
				(to == "remote" || to == "ask" && from != "remote") &&
					!isPure(s.name) && !below(from, "engine") {
				continue
			}
			if !slices.ContainsFunc(mayImport[from], func(dir string) bool {
				return below(to, dir)
			}) {
				t.Errorf("%s imports %s: %s may import %v", s.name, to, from, mayImport[from])
			}
		}
	}
}
