package pdstate

import "slices"

// Fault is damage in the directory of a PD member.
type Fault struct {
	Dir    string `json:"dir"`
	Path   string `json:"path"`   // the file or directory that is at fault
	Reason string `json:"reason"` // names Path
	Cure   Cure   `json:"cure,omitempty"`
	// Starts is true if PD starts in spite of the fault.
	Starts bool `json:"pd_starts,omitempty"`
	// Member is the name of this member; "" if unknown. Members counts PD's members; 0 if unknown.
	Member  string `json:"member,omitempty"`
	Members int    `json:"members,omitempty"`
	// Spare lists the files that PD can do without. CureMove means to move them away.
	Spare []string `json:"spare,omitempty"`
	// Alarms are the ids of the members that have raised etcd's alarm NOSPACE.
	Alarms []uint64 `json:"alarms,omitempty"`
	// Rules are the records to add, with CureRules.
	Rules *RuleCure `json:"rules,omitempty"`
}

// Cure is the way to get rid of a fault. It is empty if PD repairs the fault at its start.
type Cure string

// The cures.
const (
	CureClean   Cure = "clean"   // Path is a LevelDB that PD makes anew: clean sets it aside
	CureMove    Cure = "move"    // PD starts without Spare, and loses nothing
	CureDisarm  Cure = "disarm"  // etcd's alarm must be taken back
	CureRules   Cure = "rules"   // placement rules must be added through etcd
	CureReplace Cure = "replace" // the member is lost
)

// Lost tells whether these faults make a member useless for ever.
func Lost(faults []Fault) bool {
	return slices.ContainsFunc(faults, func(f Fault) bool { return f.Cure == CureReplace })
}
