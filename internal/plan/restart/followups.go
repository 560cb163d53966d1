package restart

import (
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
)

// This file has the steps that follow from the loss summary of a repair: one for the follow-up of
// each accepted problem, and those that bring back lost tables. They come at three moments: before
// TiKV starts, as soon as TiDB runs, and when the cluster serves.

// lossSteps adds the steps of this file to a list.
type lossSteps struct{ *stepBuilder }

// FollowUps returns those of the Steps that follow from in.Loss.
func FollowUps(in Input) []Step {
	s := lossSteps{newStepBuilder(in)}
	s.addFollowUpsBeforeTiKV()
	s.addFollowUpsAtStartOfTiDB()
	s.addFollowUpsInService()
	return s.steps
}

// addFollowUp adds a step if an accepted problem has that follow-up.
func (s lossSteps) addFollowUp(f loss.FollowUp, step Step) {
	if step.Problems = s.input.Loss.Demanding(f); step.Problems == nil {
		return
	}
	if step.Run != nil {
		step.Commands = []string{step.Run.String()}
	}
	s.add(step)
}

func (s lossSteps) addFollowUpsBeforeTiKV() {
	s.addFollowUp(loss.RemovePanicMark, Step{
		What: "Before TiKV starts, find the cause of panic_mark_file in its log, and delete that file",
		Why:  "TiKV does not start while the file exists"})
	s.addFollowUp(loss.CheckStores, Step{Run: commandOn("check", s.storeDirs()),
		What: "Before TiKV starts, check the stores again",
		Why:  "the repair may have left the fault that you have accepted"})
}

func (s lossSteps) addFollowUpsAtStartOfTiDB() {
	if s.input.Loss.ForbidsTiDB() {
		s.addExport()
		return
	}
	s.addLogIn()
	s.addFollowUp(loss.CreateNoTable, Step{Kind: KindAfter,
		What: "Create no table and no index until you have raised NextGlobalID",
		Why:  "it would begin with the rows that the rewind has kept"})
	s.addFollowUp(loss.FinishJobs, Step{Kind: KindAfter,
		What:     "Make sure that the jobs which the repair has cut have ended, and check their tables",
		Why:      "their work may be half done",
		Commands: []string{"ADMIN SHOW DDL JOBS;"}})
}

// addExport adds the steps that take the place of the start of TiDB, if its schema is lost.
func (s lossSteps) addExport() {
	s.addFollowUp(loss.KeepTiDBStopped, Step{Kind: KindAfter,
		What: "Never start TiDB on this cluster. To export your rows, put the CREATE TABLE " +
			"statements of your tables into schema.sql",
		Why: "a TiDB would allocate the table ids again, and new tables would get the old rows",
		Run: commandOn("dump --schema schema.sql --at consistent --format sql -o tables",
			s.storeDirs())})
	s.add(Step{Kind: KindAfter, What: "Load the exported rows into a new cluster",
		Commands: []string{"sh tables/load.sh mysql -h NEW-TIDB-HOST -P 4000 -u root -p"}})
}

func (s lossSteps) addFollowUpsInService() {
	lost := s.input.Loss
	s.addFollowUp(loss.SaveExcludedRows, Step{Kind: KindAfter,
		What: "Keep a copy of each store that the repair has left out, but never start it",
		Why:  "it may have rows that the cluster is missing. The command dump reads them"})
	s.addRestoreRows()
	var rewound []loss.Table
	if lost != nil && lost.Deleted != nil {
		rewound = slices.DeleteFunc(slices.Clone(lost.Deleted.Tables), isOfTiDB)
	}
	s.addFollowUp(loss.CheckCollectedRows, Step{Kind: KindAfter, Tables: listLabels(rewound),
		What: "Compare the rows that were changed after the recovery point with a backup",
		Why:  "if GC had passed that time, they are now missing or too old"})
	s.addFollowUp(loss.RemoveImportedRows, Step{Kind: KindAfter,
		What: "Empty the tables that were imported or restored after the recovery point, and " +
			"load them again",
		Why: "the rewind has kept their ingested rows"})
	if lost != nil && len(lost.MayBeImported) > 0 {
		s.add(Step{Kind: KindAfter, Tables: lost.MayBeImported,
			What: "If a restore or an import has run after the recovery point, load this data again",
			Why:  "its SSTs came after that time, and the rewind has kept their older rows"})
	}
	s.addFollowUp(loss.CheckRawKeys, Step{Kind: KindAfter,
		What: "Let your RawKV applications check their keys",
		Why:  "the rewind can keep raw writes from after the recovery point"})
	s.addFollowUp(loss.CorrectTransactions, Step{Kind: KindAfter,
		What: "Find the partially committed transactions, and correct their rows: " +
			"docs/runbooks/keep-commits.md",
		Why: "the repair has kept only some of their changes"})
	s.addFollowUp(loss.CompareReplicas, Step{Kind: KindAfter,
		What: "Compare the replicas on all stores of the cluster",
		Why:  "they may differ now. TiKV may run", Run: hint.Say("`compare DIR…`")})
	s.addFollowUp(loss.KeepCopy, Step{Kind: KindAfter,
		What: "Keep your copy of the stores until you have checked your data",
		Why:  "this tool does not know their release of TiKV"})
}

// storeDirs returns the directories of the stores that stay. The result is nil if it would be
// incomplete: a plan names no directories.
func (s lossSteps) storeDirs() (dirs []string) {
	for _, store := range s.input.Stores {
		if store.Dir == "" {
			return nil
		}
		dirs = append(dirs, store.Dir)
	}
	return dirs
}

// commandOn returns a command of tikv-repair for some directories, or else with a placeholder.
func commandOn(command string, dirs []string) hint.Message {
	if len(dirs) == 0 {
		return hint.Say("`" + command + " DIR…`")
	}
	return hint.Say("`"+command+" %D`", dirs)
}

func isOfTiDB(t loss.Table) bool { return t.Owner.IsTiDB() || t.Owner == loss.Schema }

// needsRestore tells whether old rows are known to be lost, so that only a backup has them.
func needsRestore(t loss.Table) bool { return t.AnyAge && t.Certainty == loss.Certain }

func listLabels(tables []loss.Table) (labels []string) {
	for _, t := range tables {
		labels = append(labels, t.Label())
	}
	return labels
}

// addRestoreRows adds the steps that list the data to restore. The first one answers the accepted
// problems that lose rows.
func (s lossSteps) addRestoreRows() {
	lost := s.input.Loss
	unanswered := lost.Demanding(loss.RestoreRows)
	add := func(what, why string, tables []loss.Table) {
		s.add(Step{Kind: KindAfter, What: what, Why: why, Tables: listLabels(tables),
			Problems: unanswered})
		unanswered = nil
	}
	ofUsers := func(keep func(loss.Table) bool) []loss.Table {
		return lost.Select(func(t loss.Table) bool {
			return !isOfTiDB(t) && t.CanHaveRows() && keep(t)
		})
	}
	if lost := ofUsers(needsRestore); len(lost) > 0 {
		add("Restore this data from a backup", "it has lost rows of any age. Its remaining rows "+
			"may be newer, so restore it elsewhere, and copy the missing rows", lost)
	}
	mayBeLost := ofUsers(
		func(t loss.Table) bool { return t.AnyAge && t.Certainty == loss.Possible })
	if len(mayBeLost) > 0 {
		add("Compare this data with a backup", "it may have lost rows of any age", mayBeLost)
	}
	system := lost.Select(
		func(t loss.Table) bool { return t.Owner == loss.System && t.AnyAge })
	if len(system) > 0 && !lost.ForbidsTiDB() {
		add("Recreate the accounts, grants and global variables that these tables have lost",
			"TiDB does not fill them again", system)
	}
	if unanswered != nil {
		add("Re-enter the lost writes from a backup, or from the records of your applications",
			"no store has them",
			ofUsers(func(t loss.Table) bool { return t.Certainty != loss.Unlikely }))
	}
}

// withoutTablesToRestore returns those of some table ids that are worth a check of their indexes.
// A table that has lost old rows has a step that restores it.
func (s lossSteps) withoutTablesToRestore(ids []int64) []int64 {
	restored := map[int64]bool{}
	for _, t := range s.input.Loss.Select(needsRestore) {
		for _, id := range t.IDs {
			restored[id] = true
		}
	}
	return slices.DeleteFunc(slices.Clone(ids), func(id int64) bool { return restored[id] })
}

// accountsTable has the accounts of TiDB. Without its rows, nobody can log in.
const accountsTable = "mysql.user"

// addLogIn adds the step that creates the account root again, if the accounts may be lost.
//
// TiDB checks no password with skip-grant-table, and then runs only as the user root. The step
// starts a second TiDB for that, which listens only on a socket in a private directory and on
// loopback. So the deployment's own configuration stays as it is.
func (s lossSteps) addLogIn() {
	lost := s.input.Loss.Select(
		func(t loss.Table) bool { return t.Name == accountsTable && t.AnyAge })
	if len(lost) == 0 {
		return
	}
	what := `If root gets "Access denied", create that account again`
	isEntirelyLost := func(t loss.Table) bool { return needsRestore(t) && t.Keys == "" }
	if slices.ContainsFunc(lost, isEntirelyLost) {
		what = "All accounts are lost, so create root again"
	}
	pdAddress := `"${PD_URL#*://}"`
	if _, address, isKnown := strings.Cut(s.url(), "://"); isKnown {
		pdAddress = hint.Quote(address)
	}
	const client = `mysql -S "$d/sock" -u root`
	step := Step{Kind: KindAfter, What: what,
		Why: "skip-grant-table lets a temporary TiDB accept any login. The last line stops it",
		Commands: []string{
			`d=$(mktemp -d); password=$(head -c 15 /dev/urandom | base64)`,
			`printf '[security]\nskip-grant-table = true\n' > "$d/toml"`,
			`tidb-server --config "$d/toml" --store tikv --path ` + pdAddress +
				` --host 127.0.0.1 -P 4099 --report-status=false --socket "$d/sock" ` +
				`--temp-dir "$d" --log-slow-query "$d/slow" > "$d/log" 2>&1 &`,
			`while kill -0 $! && ! ` + client + ` -e 'DO 1' 2> /dev/null; do sleep 1; done`,
			`echo "DROP USER IF EXISTS root; CREATE USER root IDENTIFIED BY '$password'; ` +
				`GRANT ALL ON *.* TO root WITH GRANT OPTION" | ` + client +
				` && echo "root has the password $password"; kill $!`},
		Warnings: []string{"run this as the user root, with tidb-server and mysql in PATH"}}
	if s.tlsFlags() != "" {
		step.Warnings = append(step.Warnings, "add cluster-ssl-ca, cluster-ssl-cert and "+
			`cluster-ssl-key of your TiDB to "$d/toml"`)
	}
	s.add(step)
}
