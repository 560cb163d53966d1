package audit

// mendInvariants are the rules for the plan of a mend, which writes only one store. The audit uses
// them instead of the full list, because the cluster may still need a repair of all
// stores after a mend.
var mendInvariants = []func(*checker){(*checker).checkActionsFit, (*checker).checkTiKVStarts,
	(*checker).checkKeepsMajority, (*checker).checkFitsOtherStores}

// checkFitsOtherStores tests that the mended store still fits the other stores, which stay
// unchanged and may be running. So the plan may rewrite replicas only on the mended store. It must
// create no replica, and change no descriptor.
func (c *checker) checkFitsOtherStores() {
	for _, replica := range c.changed {
		onOtherStore := replica.store != c.p.Mend.Store
		created := replica.before == nil
		if onOtherStore || created || !replica.region.Equal(*replica.before.Region) {
			c.report(noStore, noRegion, "it changes the descriptor of region %d on store %d",
				replica.region.ID, replica.store)
		}
	}
}
