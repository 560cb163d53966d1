package main

// largeRows returns three stores with equal rows of TiDB's default limit. Each region has two.
func largeRows(rows int) (stores []storeAfterOutage) {
	const size, rowsOfRegion, busy = 6_000_000, 2, 2
	l := layout{regions: rows / rowsOfRegion}
	regions := l.split(3)
	l.keepBusy(regions, 0, busy)
	old := l.oldRows(rowsOfRegion, func() func() []byte { return randomValues(1, size) })
	for id := range uint64(3) {
		stores = append(stores, storeAfterOutage{id: id + 1, regions: regions, compacted: old})
	}
	return stores
}
