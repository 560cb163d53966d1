package recordtext

import (
	"encoding/json"
	"fmt"
	"strings"

	"github.com/tikv-repair/tikv-repair/internal/inspect/describe"
)

// Record prints a record in one line: key, decoded key, file, value.
func Record(r *describe.RawRecord) string {
	var parts words
	parts.add("%s", r.DBKey)
	parts.addIf(r.EndKey != "", "..%s", r.EndKey)
	parts.addKey(r.KeyDecoded)
	parts.addIf(r.Local != "", "(%s)", strings.TrimSpace(r.Local+regionSuffix(r.Region)))
	if p := r.Physical; p != nil {
		where := "log"
		if p.Level != nil {
			where = fmt.Sprintf("%06d.sst L%d", p.File, *p.Level)
		}
		parts.add("[%s seq %d, %s]", p.Kind, p.Seq, where)
		parts.addIf(p.Hidden, "hidden")
	}
	if w := r.Write; w != nil {
		parts.add("commit_ts %s %s", w.CommitTS, w.CommitTime)
		parts.addIf(w.Type != "", "%s start_ts %s", w.Type, w.StartTS)
		parts.addIf(ValueOfWrite(*w) != "", "value %s", ValueOfWrite(*w))
		parts.addIf(DetailsOfWrite(*w) != "", "%s", DetailsOfWrite(*w))
	}
	for _, l := range r.Locks {
		parts.add("%s start_ts %s primary %s", l.Type, l.StartTS, l.Primary)
		parts.addIf(DetailsOfLock(l) != "", "%s", DetailsOfLock(l))
	}
	if v := r.Value; v != nil {
		if v.StartTS != nil {
			parts.add("ts %s %s", *v.StartTS, v.StartTime)
		}
		parts.add("%d bytes %s", v.Bytes, ShortenHex(v.Value))
		parts.addIf(DetailsOfValue(*v) != "", "%s", DetailsOfValue(*v))
	}
	if r.State != nil {
		b, err := json.Marshal(r.State)
		parts.addIf(err == nil, "%s", b)
	}
	parts.addIf(r.Error != "", "DOES NOT DECODE: %s", r.Error)
	return strings.Join(parts, "  ")
}

func regionSuffix(id uint64) string {
	if id == 0 {
		return ""
	}
	return fmt.Sprintf(" of region %d", id)
}
