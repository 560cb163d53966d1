package raftstate

// This file has the one table that says what TiKV does when it applies a log entry. All other code
// asks for an Effect, and has no list of commands of its own.
//
// Source: tikv/tikv v8.5.7 components/raftstore/src/store/util.rs (admin_cmd_epoch_lookup),
// fsm/apply.rs (exec_*, handle_*).

// Effect is a set of things that a command may do when TiKV applies it.
type Effect uint16

// The effects.
const (
	// ChangesPeers: the command adds or removes peers, or changes their roles.
	ChangesPeers Effect = 1 << iota
	// ChangesRange: the command is a split, or a step of a merge.
	ChangesRange
	// SwitchesFlashback: the command begins or ends a flashback.
	SwitchesFlashback
	// SwitchesWitness: replicas delete their data, or need them again. No offline replay can repeat
	// that.
	SwitchesWitness
	// ChangesListedKeys: the command puts or deletes keys that the entry lists one by one.
	ChangesListedKeys
	// ChangesOtherKeys: the command changes keys that the entry does not list.
	ChangesOtherKeys
	// HashesReplica: the command is part of a consistency check, which covers data and descriptor.
	HashesReplica
	// NeedsOldDescriptor: the command has no effect, or a wrong one, if a replica applies it after
	// a repair has changed the peers.
	NeedsOldDescriptor
	// NotUnderstood: the table has no row for the command. It is set only in Anything.
	NotUnderstood

	// ChangesStructure are the effects on the range or the state of a region, or on its data as a
	// whole.
	ChangesStructure = ChangesRange | SwitchesFlashback | SwitchesWitness
	// ChangesDescriptor are all effects on the region's record.
	ChangesDescriptor = ChangesPeers | ChangesStructure
	// Anything is the effect of a command without a row, or with a field that nobody has looked at.
	Anything = NotUnderstood<<1 - 1
)

// Has tells whether e has at least one of the effects in set.
func (e Effect) Has(set Effect) bool { return e&set != 0 }

var (
	checksConfVer = EpochCheck{ConfVer: true}
	checksEpoch   = EpochCheck{ConfVer: true, Version: true}
)

// adminCommands has a row for each admin command that this tool understands. TransferLeader checked
// the epoch in 5.3 to 6.1 only, and changes nothing. CompactLog only allows TiKV to delete entries.
var adminCommands = map[AdminType]struct {
	checks EpochCheck
	effect Effect
}{
	AdminChangePeer:         {checksConfVer, ChangesPeers},
	AdminChangePeerV2:       {checksConfVer, ChangesPeers},
	AdminSplit:              {checksEpoch, ChangesRange},
	AdminBatchSplit:         {checksEpoch, ChangesRange},
	AdminPrepareMerge:       {checksEpoch, ChangesRange},
	AdminCommitMerge:        {checksEpoch, ChangesRange},
	AdminRollbackMerge:      {checksEpoch, ChangesRange},
	AdminPrepareFlashback:   {checksEpoch, SwitchesFlashback | NeedsOldDescriptor},
	AdminFinishFlashback:    {checksEpoch, SwitchesFlashback | NeedsOldDescriptor},
	AdminBatchSwitchWitness: {checksConfVer, SwitchesWitness | NeedsOldDescriptor},
	AdminComputeHash:        {effect: HashesReplica},
	AdminVerifyHash:         {effect: HashesReplica | NeedsOldDescriptor},
	AdminCompactLog:         {},
	AdminTransferLeader:     {},
	AdminUpdateGcPeer:       {},
}

// writeRequests has a row for each request that a supported release of TiKV proposes.
var writeRequests = [...]Effect{
	OpOther:       Anything,
	OpPut:         ChangesListedKeys,
	OpDelete:      ChangesListedKeys,
	OpDeleteRange: ChangesOtherKeys,
	OpIngest:      ChangesOtherKeys | NeedsOldDescriptor,
}

// Checks tells which parts of the epoch TiKV compares before it applies a command of this type. A
// type without a row has no check, so nobody can take the command for refused.
func (t AdminType) Checks() EpochCheck { return adminCommands[t].checks }

// Effect returns what the command does. A nil command has no effect.
func (a *Admin) Effect() Effect {
	switch {
	case a == nil:
		return 0
	case a.Unknown || a.Type.isUnknown():
		return Anything
	}
	return adminCommands[a.Type].effect
}

// Effect returns what the request does.
func (o Op) Effect() Effect {
	if o < 0 || int(o) >= len(writeRequests) {
		return Anything
	}
	return writeRequests[o]
}

// Effect returns what the command does, unless TiKV refuses it.
func (c Command) Effect() Effect {
	if c.Unknown || c.Kind == CommandOther {
		return Anything
	}
	effect := c.Admin.Effect()
	if c.Kind == CommandConfChange {
		effect |= ChangesPeers // also without an admin command, when raft leaves a joint state
	}
	for i := range c.Requests {
		effect |= c.Requests[i].Op.Effect()
	}
	return effect
}

// Understood tells whether the table has the command, with all its fields.
func (c Command) Understood() bool { return !c.Effect().Has(NotUnderstood) }

// WhyNotUnderstood returns a sentence about the command; "" if it is Understood.
func (c Command) WhyNotUnderstood() string {
	switch {
	case c.Understood():
		return ""
	case c.Admin != nil && c.Admin.Type.isUnknown():
		return "admin command " + c.Admin.Type.String() + " is not known"
	case c.Unknown:
		return "it holds fields that this version does not know"
	}
	for _, q := range c.Requests {
		if q.Op == OpOther {
			return "it contains a request of type " + q.Name
		}
	}
	return "its effect is not known"
}

func (t AdminType) isUnknown() bool {
	_, ok := adminCommands[t]
	return !ok
}
