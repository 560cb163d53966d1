package mvcc

import (
	"cmp"
	"encoding/hex"
	"encoding/json"
	"fmt"
)

// TxnKey names a transaction: the raw user key of its primary and its start_ts. It is comparable.
type TxnKey struct {
	Primary string // raw bytes
	StartTS TS
}

type txnKeyJSON struct {
	Primary   string  `json:"primary"` // upper-case hex
	Key       KeyInfo `json:"primary_decoded"`
	StartTS   TS      `json:"start_ts"`
	StartTime string  `json:"start_time"`
}

// MarshalJSON gives the primary in upper-case hex and decoded, start_ts as a decimal string and as
// a time.
func (k TxnKey) MarshalJSON() ([]byte, error) {
	return json.Marshal(txnKeyJSON{fmt.Sprintf("%X", k.Primary), DescribeUserKey([]byte(k.Primary)),
		k.StartTS, k.StartTS.RFC3339()})
}

// UnmarshalJSON reads the output of MarshalJSON. It uses only the primary key in hex and the TSO.
func (k *TxnKey) UnmarshalJSON(b []byte) error {
	var j txnKeyJSON
	if err := json.Unmarshal(b, &j); err != nil {
		return err
	}
	p, err := hex.DecodeString(j.Primary)
	if err != nil {
		return fmt.Errorf("primary %q is not hex", j.Primary)
	}
	k.Primary, k.StartTS = string(p), j.StartTS
	return nil
}

func (k TxnKey) String() string {
	return fmt.Sprintf("transaction %s, primary %X", k.StartTS, k.Primary)
}

// Compare orders transactions by start_ts, then by primary.
func (k TxnKey) Compare(o TxnKey) int {
	return cmp.Or(cmp.Compare(k.StartTS, o.StartTS), cmp.Compare(k.Primary, o.Primary))
}
