package deletedrows

import "time"

// SampleBytes is how much of its long values a store reads to estimate the size of the file.
const SampleBytes = 32 << 20

// Estimate is the expected cost of a file.
type Estimate struct {
	// Bytes is its likely size. LeastBytes leaves out the previous rows, whose sizes are a guess.
	Bytes, LeastBytes int64
	// Takes is the time to write the file, and to read it back.
	Takes time.Duration
}

// The assumed speeds. The disk cannot be measured, because nothing is written before the operator
// has agreed.
const (
	fileRate = 200 << 20 // bytes a second, to write a file, sync it, and read it back
	lineTime = 4 * time.Microsecond
)

// EstimateFile returns the cost of a file with so many lines, for the rows of a count.
func EstimateFile(c *Count, lines int64) Estimate {
	const otherFields = 250
	copies := int64(2) // hex has two digits for each byte
	if len(c.Schema) > 0 {
		copies++ // and the columns have each value once more
	}
	e := Estimate{LeastBytes: lines*otherFields + copies*c.RowBytes}
	e.Bytes = e.LeastBytes + copies*c.PreviousBytes
	// The lines are read and encoded while the disk writes, so the slower of the two decides.
	e.Takes = max(time.Duration(float64(e.Bytes)/fileRate*float64(time.Second)),
		time.Duration(lines)*lineTime)
	return e
}
