package raftstate

import "fmt"

// Outcome is a command, and what TiKV does with it.
type Outcome struct {
	Command
	Refusal Refusal
	// Children are the regions that a split creates; nil after a missing entry.
	Children []Region

	epochBefore Epoch // before the command
}

// Applied tells whether TiKV executes the command.
func (o Outcome) Applied() bool { return o.Refusal == NotRefused }

// Changes tells whether the command changes the region's descriptor or state, or may do so.
func (o Outcome) Changes() bool { return o.Applied() && o.Effect().Has(ChangesDescriptor) }

// NoOp returns why the entry has no effect; "" if TiKV executes a command.
func (o Outcome) NoOp() string {
	const other = "its %s %d is not the region's %d"
	switch {
	case o.Kind == CommandEmpty:
		return "empty entry of a new leader"
	case o.Refusal == WrongConfVer:
		return fmt.Sprintf(other, "conf_ver", o.Header.Epoch.ConfVer, o.epochBefore.ConfVer)
	case o.Refusal == WrongVersion:
		return fmt.Sprintf(other, "version", o.Header.Epoch.Version, o.epochBefore.Version)
	}
	return o.Refusal.String()
}
