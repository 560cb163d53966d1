package recordtext

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"

	"github.com/tikv-repair/tikv-repair/internal/inspect/describe"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// line is a line of text under construction. scan prints millions of lines, so the usual fields are
// appended without package fmt.
type line []byte

// add appends a field that consists of some texts.
func (l *line) add(texts ...string) {
	*l = append(*l, "  "...)
	for _, text := range texts {
		*l = append(*l, text...)
	}
}

// addUnlessEmpty appends a field with a label.
func (l *line) addUnlessEmpty(label, text string) {
	if text != "" {
		l.add(label, text)
	}
}

// addTS appends a timestamp to the last field, and then more texts.
func (l *line) addTS(ts mvcc.TS, more ...string) {
	*l = strconv.AppendUint(*l, uint64(ts), 10)
	for _, text := range more {
		*l = append(*l, text...)
	}
}

// AppendRecord appends a record as one line: key, decoded key, file, value.
func AppendRecord(dst []byte, r *describe.RawRecord) []byte {
	l := line(append(dst, r.DBKey...))
	l.addUnlessEmpty("..", r.EndKey)
	if k := r.KeyDecoded; k != nil {
		l.add("(")
		l = append(k.Append(l), ')')
		if k.Table != "" {
			l.add(k.SQLName())
		}
	}
	if r.Local != "" {
		l.add("(", strings.TrimSpace(r.Local+regionSuffix(r.Region)), ")")
	}
	if p := r.Physical; p != nil {
		where := "log"
		if p.Level != nil {
			where = fmt.Sprintf("%06d.sst L%d", p.File, *p.Level)
		}
		l.add("[", p.Kind, " seq ", strconv.FormatUint(p.Seq, 10), ", ", where, "]")
		if p.Hidden {
			l.add("hidden")
		}
	}
	if w := r.Write; w != nil {
		l.add("commit_ts ")
		l.addTS(w.CommitTS, " ", w.CommitTime)
		if w.Type != "" {
			l.add(w.Type, " start_ts ")
			l.addTS(w.StartTS)
		}
		l.addUnlessEmpty("value ", ValueOfWrite(*w))
		l.addUnlessEmpty("", DetailsOfWrite(*w))
	}
	for _, lock := range r.Locks {
		l.add(lock.Type, " start_ts ")
		l.addTS(lock.StartTS, " primary ", lock.Primary)
		l.addUnlessEmpty("", DetailsOfLock(lock))
	}
	if v := r.Value; v != nil {
		if v.StartTS != nil {
			l.add("ts ")
			l.addTS(*v.StartTS, " ", v.StartTime)
		}
		l.add(strconv.Itoa(v.Bytes), " bytes ", ShortenHex(v.Value))
		l.addUnlessEmpty("", DetailsOfValue(*v))
	}
	if r.State != nil {
		if b, err := json.Marshal(r.State); err == nil {
			l.add(string(b))
		}
	}
	l.addUnlessEmpty("DOES NOT DECODE: ", r.Error)
	return append(l, '\n')
}

func regionSuffix(id uint64) string {
	if id == 0 {
		return ""
	}
	return fmt.Sprintf(" of region %d", id)
}
