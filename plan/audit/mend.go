package audit

// mendInvariants replace Invariants for a plan that may write one store. Its result may still need
// a repair of all stores.
var mendInvariants = []Invariant{{check: (*result).checkActionsFit},
	{check: (*result).checkTiKVStarts},
	{check: (*result).checkKeepsMajority}, {check: (*result).checkFitsOtherStores}}

// checkFitsOtherStores tests that the other stores can run beside the result of a mend, unchanged.
func (c *result) checkFitsOtherStores() {
	for _, l := range c.changed {
		if l.store != c.p.Mend.Store || l.before == nil || !l.region.Equal(*l.before.Region) {
			c.report(noStore, noRegion, "it changes the descriptor of region %d on store %d",
				l.region.ID, l.store)
		}
	}
}
