package main

// largeRows returns three stores with equal rows of a size. Each region has two of them.
func largeRows(size int) func(rows int) []storeAfterOutage {
	const rowsOfRegion, busy = 2, 2
	return func(rows int) (stores []storeAfterOutage) {
		l := layout{regions: rows / rowsOfRegion}
		regions := l.split(3)
		l.keepBusy(regions, 0, busy)
		old := l.oldRows(rowsOfRegion, func() func() []byte { return randomValues(1, size) })
		for id := range uint64(3) {
			stores = append(stores, storeAfterOutage{id: id + 1, regions: regions, compacted: old})
		}
		return stores
	}
}
