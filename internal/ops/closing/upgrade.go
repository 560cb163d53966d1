package closing

import "slices"

// This file reads the notes of older releases. Their steps may also say to add stores before the
// rules are restored, so Order words that step anew.

// notePattern also matches closing-CLUSTER.json, the name up to release 0.9.
const notePattern = "closing-*.json"

// upgrade deletes the steps that are no longer noted.
func (n *Note) upgrade() { n.Steps = slices.DeleteFunc(n.Steps, needsNoNote) }
