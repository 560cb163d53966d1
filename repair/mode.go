package repair

import (
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/repair/agent"
)

// mode is all in which the commands differ. It does not change during an attempt.
type mode struct {
	reading agent.Reading
	// continues: the plan is given, or is that of an interrupted run.
	continues bool
	// compares: the examination compares all rows. Otherwise it compares the region records, and
	// afterwards the rows that a rewind keeps on several stores.
	compares bool
	// readsAgain: if the attempt meets damage, the next one reads all files.
	readsAgain bool
	// onlyRewinds: the command is reset, which heals nothing that a rewind meets.
	onlyRewinds bool
	// fromFiles: each question costs the operator a round. So there is no examination, and the
	// reports are not made again for a consistent T.
	fromFiles bool
	// onePart: the plan has more stores than the one that is here. Only the plan can give that
	// store its lost records back.
	onePart bool
	// mends: the command may write only the first store, whose result is all that it shows. The
	// others may still be damaged afterwards, so it does not compare them again.
	mends bool
}

// healsIfMet tells whether a sign of damage is worth a second attempt.
func (m mode) healsIfMet() bool { return m.readsAgain && !m.onlyRewinds }

// modeOf returns the mode of a command. continued is the plan that it continues; nil: it makes one.
func modeOf(o *ClusterOptions, continued *plan.Plan) mode {
	reset := o.Command == agent.CommandReset
	m := mode{continues: continued != nil, compares: !reset && !o.Quick && o.Given == nil,
		onlyRewinds: reset, onePart: o.onePart, fromFiles: o.reports != nil,
		mends: o.Plan.Mend != nil}
	switch {
	case m.onePart && continued.Heals():
		m.reading = agent.ReadQuick
	case m.onePart, m.continues && continued.ToTS != 0 && !continued.Heals():
		m.reading = agent.ReadStrict
	case o.damage != nil || !reset && !o.Quick:
		m.reading = agent.ReadAll
	case m.continues:
		m.reading = agent.ReadQuick
	case o.Plan.ToTS != 0:
		// A dry run of reset shows what can be read, before it refuses.
		m.reading, m.readsAgain = agent.ReadStrict, !reset || o.DryRun
	default:
		m.reading, m.readsAgain = agent.ReadQuick, true
	}
	return m
}
