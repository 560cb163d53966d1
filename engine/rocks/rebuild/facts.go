package rebuild

import (
	"slices"
)

// This file has the evidence of which SST (table) a compaction has made from which. evidence.go
// collects it, and live.go decides from it. An "older" table has a lower file number, and a
// "younger" table a higher one.

// facts are what the records of one table show about it.
//
// A compaction copies records of older tables into new ones with higher numbers. On the last level
// it sets their sequence number to 0.
type facts struct {
	// hasOriginal is set if one of the table's records is in no older table, or if the table was
	// ingested. Such a table is more than a copy of older tables.
	hasOriginal bool
	// sources has, for each record, the set of older tables with the same record. Equal sets appear
	// once. It is nil once hasOriginal is set.
	sources [][]*table
	// unorderedRangeDel is set by compareRangeDels if the table has a range tombstone that may be
	// older or newer than the records of another table in its range.
	unorderedRangeDel bool
	// records counts the point records of the table.
	records uint64
	// newestPuts counts the keys whose newest record is a put of this table, and has no copy in a
	// younger table.
	newestPuts int
	// links are to younger tables that may have been made from this one.
	links map[*table]*link
	// seqEvidence is filled only for an ingested table whose sequence number is guessed.
	seqEvidence seqEvidence
}

// link counts the keys that show whether a compaction has made one table from another. The examples
// ask whether 12.sst was made from 10.sst.
type link struct {
	// proving counts the keys that prove it. Usually both tables have the key with the same
	// sequence number. countByValue has a second proof.
	proving int
	// equalValue and otherValue count the shared keys whose sequence numbers cannot be compared:
	// 12.sst has 0, or the number of 10.sst is guessed. An equal value is a copy, or a second write
	// of the same value.
	equalValue, otherValue int
	// refuting counts the signs against it: 12.sst has a value that 10.sst seems to have
	// overwritten. A compaction of 10.sst would have kept the new value.
	refuting int
	// overwritten counts the records for which 12.sst has a higher sequence number.
	overwritten int
	// absent counts the puts of 10.sst that 12.sst lacks, although it has the keys around them.
	absent int
}

// suggestsCopy tells whether any key proves the compaction, or hints at it by an equal value.
func (l *link) suggestsCopy() bool { return l.proving+l.equalValue > 0 }

// comparedByValue is the number of shared keys for which only the values could be compared.
func (l *link) comparedByValue() int { return l.equalValue + l.otherValue }

// linkTo returns the link to the younger table t, and creates it if necessary.
func (f *facts) linkTo(t *table) *link {
	l := f.links[t]
	if l == nil {
		l = &link{}
		f.links[t] = l
	}
	return l
}

// addSources notes which older tables also have one record of this table. An empty list means that
// the record is an original.
func (f *facts) addSources(older []*table) {
	if f.hasOriginal {
		return
	}
	if len(older) == 0 {
		f.hasOriginal, f.sources = true, nil
		return
	}
	for _, s := range f.sources {
		if slices.Equal(s, older) {
			return
		}
	}
	f.sources = append(f.sources, slices.Clone(older))
}
