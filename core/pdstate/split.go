package pdstate

import "fmt"

// Split says that two members of PD have different histories. They must never run together.
type Split struct {
	Sign  SplitSign `json:"sign"`
	Dir   string    `json:"dir"`
	Other string    `json:"other_dir"`
}

// SplitSign is the evidence of a Split.
type SplitSign string

// The signs. String explains each.
const (
	SplitClusterIDs SplitSign = "etcd-cluster-id"
	SplitSameIndex  SplitSign = "same-index"
	SplitBehind     SplitSign = "behind"
	SplitExpelled   SplitSign = "expelled"
)

func (s Split) String() string {
	how := map[SplitSign]string{
		SplitClusterIDs: "%s and %s belong to different etcd clusters",
		SplitSameIndex:  "%s and %s end at the same log entry, but have different values",
		SplitBehind:     "%s is behind %s, but has a higher revision, id or timestamp",
		SplitExpelled:   "%s continues an etcd cluster from which %s has removed it",
	}[s.Sign]
	if how == "" { // the sign is from a later release
		how = "%s and %s differ"
	}
	return "the PD members have different histories: " + fmt.Sprintf(how, s.Dir, s.Other)
}
