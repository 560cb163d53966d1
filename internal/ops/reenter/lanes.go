package reenter

import (
	"cmp"
	"slices"
)

// maxLanes is the number of connections that write.
const maxLanes = 8

// toLanes divides some transactions into at most n lists, of about the same number of lines. No
// two lists share a row, a unique value, or a referenced row that one of them writes. Each keeps
// the order of the commits.
func toLanes(window []*pending, n int) [][]*pending {
	if n == 1 || len(window) == 1 {
		return [][]*pending{window}
	}
	parts := findParts(window)
	lines := map[int]int64{} // of each part
	var order []int
	for i, p := range window {
		if parts[i] == i {
			order = append(order, i)
		}
		lines[parts[i]] += p.count
	}
	slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(lines[b], lines[a]) })
	loads, laneOf := make([]int64, min(n, len(order))), map[int]int{}
	for _, part := range order {
		lightest := slices.Index(loads, slices.Min(loads))
		laneOf[part], loads[lightest] = lightest, loads[lightest]+lines[part]
	}
	lanes := make([][]*pending, len(loads))
	for i, p := range window {
		lanes[laneOf[parts[i]]] = append(lanes[laneOf[parts[i]]], p)
	}
	return lanes
}

// findParts returns for each transaction the position of one that stands for all with which it is
// linked by marks.
func findParts(window []*pending) []int {
	parent := make([]int, len(window))
	root := func(i int) int {
		for ; parent[i] != i; i = parent[i] {
			parent[i] = parent[parent[i]]
		}
		return i
	}
	writers := map[mark]int{}
	link := func(i int, marks []mark, writes bool) {
		for _, m := range marks {
			if other, ok := writers[m]; ok {
				parent[root(i)] = root(other)
			} else if writes {
				writers[m] = i
			}
		}
	}
	for i, p := range window {
		parent[i] = i
		for _, c := range p.changes {
			rows := c.rowMarks()
			link(i, rows[:], true)
			if c.form != nil {
				link(i, c.touched(c.form.uniques), true)
				link(i, c.touched(c.form.referenced), true)
				link(i, c.computedMarks(), true)
			}
		}
	}
	for i, p := range window {
		for _, c := range p.changes {
			if c.form != nil {
				link(i, c.touched(c.form.referencing), false)
			}
		}
	}
	for i := range parent {
		parent[i] = root(i)
	}
	return parent
}
