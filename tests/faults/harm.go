package faults

import (
	"errors"
	"slices"

	"github.com/tikv-repair/tikv-repair/tests/findings"
)

// rowKinds are the findings in which a row is lost or wrong: in the cluster, in the output of a
// reader, or among the deleted rows. Only these fail a search of new seeds.
var rowKinds = []findingKind{commitGone, lossNotNamed, falseClaim, newerRow, replicasDiffer,
	rowLost, wrongLock, counterWentBack, quickHidesDamage, quickGivesUp, wrongRead, wrongRowsFile,
	wrongLaterFile, onlyCopyLost}

func (k findingKind) listed() findings.Kind {
	return findings.Kind{Name: string(k), HarmsRow: slices.Contains(rowKinds, k)}
}

// kindOfFailedStart returns the kind of finding for an error of the model of TiKV.
func kindOfFailedStart(err error, otherwise findingKind) findingKind {
	if errors.Is(err, errRecordsDiffer) {
		return replicasDiffer
	}
	return otherwise
}
