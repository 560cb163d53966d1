package sst

import (
	"fmt"
	"strings"
)

// properties returns all properties of the table except those that identify the writing database.
// RocksDB derives block cache keys from that identity, so a copied identity could cause collisions.
func (w *Writer) properties() (map[string]string, error) {
	p, o := &w.props, &w.o
	names := make([]string, len(o.Collectors))
	all := map[string]string{}
	for i, c := range o.Collectors {
		names[i] = c.Name()
		c.Finish(all)
	}
	for k := range all {
		if strings.HasPrefix(k, "rocksdb.") {
			return nil,
				w.fail(fmt.Errorf("write table: collector property %s takes a name of RocksDB", k))
		}
	}
	for k, v := range map[string]uint64{
		propDataSize:         p.DataSize,
		propIndexSize:        p.IndexSize,
		propFilterSize:       p.FilterSize,
		propRawKeySize:       p.RawKeySize,
		propRawValueSize:     p.RawValueSize,
		propDataBlocks:       p.NumDataBlocks,
		propEntries:          p.NumEntries,
		propDeleted:          p.NumDeletions,
		propMergeOperands:    0,
		propRangeDels:        p.NumRangeDels,
		propFormatVersion:    0,
		propFixedKeyLen:      0,
		propCFID:             uint64(o.CFID),
		propCreationTime:     o.CreationTime,
		propOldestKeyTime:    o.OldestKeyTime,
		propFileCreationTime: o.FileCreationTime,
		propIndexUserKey:     0,
		propIndexDelta:       0,
	} {
		all[k] = uvarintProp(v)
	}
	if p.NumFilterEntries > 0 {
		all[propFilterEntries] = uvarintProp(p.NumFilterEntries)
	}
	if o.FileNumber != 0 {
		all[propFileNumber] = uvarintProp(o.FileNumber)
	}
	all[propCFName] = o.CFName
	all[propComparator] = comparatorName
	all[propMergeOperator] = "nullptr"
	if o.External {
		const versionWithGlobalSeq = 2
		all[propExternalVersion] = fixed32Prop(versionWithGlobalSeq)
		all[propGlobalSeqno] = string(make([]byte, 8)) // 0: the MANIFEST has the number
	}
	if o.PrefixExtractor != "" {
		all[propPrefixExtractor] = o.PrefixExtractor
	}
	if p.NumFilterEntries > 0 {
		all[propFilterPolicy] = filterPolicy
	}
	all[propCollectors] = "[" + strings.Join(names, ",") + "]"
	all[propCompression] = compressionName(o.Compression)
	all[propIndexType] = fixed32Prop(indexBinary)
	entireKeys, prefix := filterProps(o.PrefixExtractor)
	all[propWholeKey], all[propPrefixFiltering] = boolProp(entireKeys), boolProp(prefix)
	return all, nil
}
