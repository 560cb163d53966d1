package rocks

import (
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
)

// LargestBlocks returns one size for each source that a Stream over the spans merges: the largest
// block that the source may load. The sources are the spilled chunks of the Log, each SST of level
// 0, and each deeper level. Each span must have an end.
//
// If measure is set, it reads the index of each SST in the spans, once for each DB. Otherwise all
// sizes are 0.
func (cf *CF) LargestBlocks(spans []keyrange.Span, measure bool) []int64 {
	type source struct {
		level int
		file  uint64 // only in level 0
	}
	largest := map[source]int64{}
	for _, span := range spans {
		for _, f := range cf.Touching(span.Start, span.End) {
			of, size := source{level: f.Level}, int64(0)
			if f.Level == 0 {
				of.file = f.Number
			}
			if measure {
				size = cf.largestBlock(f.FileMeta)
			}
			largest[of] = max(largest[of], size)
		}
	}
	sizes := slices.Collect(maps.Values(largest))
	for _, chunk := range cf.log.closed {
		if chunk.r != nil && measure {
			sizes = append(sizes, chunk.r.LargestBlock())
		}
	}
	return sizes
}

// largestBlock is 0 for an SST that does not open. The pass that reads the SST reports the error.
func (cf *CF) largestBlock(f *manifest.FileMeta) int64 {
	if size, ok := cf.largestBlocks.Load(f.Number); ok {
		return size.(int64)
	}
	r, done, err := cf.Table(f)
	if err != nil {
		return 0
	}
	defer done()
	size := r.LargestBlock()
	cf.largestBlocks.Store(f.Number, size)
	return size
}
