package mvcc

// The tests are outside of the package, because they use tests/records, which imports it.

const (
	LogicalMask   = logicalMask
	RawFlagExpire = rawFlagExpire
)

var (
	AppendCompact = appendCompact
	IsEncoded     = isEncoded
	U64Prop       = u64Prop
	UvarintTS     = uvarintTS
)
