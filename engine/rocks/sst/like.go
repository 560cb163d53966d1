package sst

// OptionsLike returns the options for a new version of the table: same compression, checksum,
// column family, prefix extractor and creation times. The caller sets Collectors and FileNumber. If
// the writer does not support the compression, it is ZSTD, which every TiKV reads.
func OptionsLike(r *Reader) WriterOptions {
	p := r.props
	return WriterOptions{
		Compression:      likeCompression(r),
		Checksum:         r.foot.checksum,
		Filter:           true,
		CFID:             p.CFID,
		CFName:           p.CFName,
		PrefixExtractor:  p.PrefixExtractor,
		CreationTime:     p.CreationTime,
		OldestKeyTime:    p.OldestKeyTime,
		FileCreationTime: p.FileCreationTime,
	}
}

// likeCompression returns the compression for a new version of r. If the properties name none that
// is known, it looks at some data blocks.
func likeCompression(r *Reader) byte {
	code, ok := compressionCode(r.props.Compression)
	if !ok {
		code = CompressionNone
		for i := 0; i < len(r.index) && code == CompressionNone; i += max(1, len(r.index)/4) {
			if raw, err := r.rawBlock(r.index[i].h, nil); err == nil {
				code = raw[r.index[i].h.size] // the compression type follows the payload
			}
		}
	}
	switch code {
	case CompressionNone, CompressionSnappy, CompressionLZ4, CompressionLZ4HC, CompressionZSTD:
		return code
	}
	return CompressionZSTD
}
