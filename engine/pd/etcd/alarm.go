package etcd

import "cmp"

// alarm is an alarm that a member of etcd has raised. In the database, it is a key of the bucket
// "alarm": an etcdserverpb.AlarmMember, with the protobuf fields 1 member and 2 kind.
type alarm struct{ member, kind uint64 }

func (a alarm) compare(b alarm) int { return cmp.Compare(a.member, b.member) }

// Numbers of etcd v3.5.15 api/etcdserverpb/rpc.proto and raft_internal.proto.
const (
	alarmNoSpace = 1 // the only other kind is CORRUPT

	entryNormal = 0  // the type of an entry that holds a request
	alarmField  = 10 // of a request: 1 action, 2 member, 3 kind
	actionRaise = 1
	actionClear = 2
)

// applyAlarm updates raised if request, the data of a raft entry, raises or clears an alarm. It
// ignores other requests, and those that do not decode.
func applyAlarm(raised map[alarm]bool, request []byte) {
	_, b, err := decodeFields(request, alarmField)
	n, _, innerErr := decodeFields(b, 0)
	switch a := (alarm{n[2], n[3]}); {
	case err != nil || innerErr != nil || a.kind == 0:
	case n[1] == actionRaise:
		raised[a] = true
	case n[1] == actionClear:
		delete(raised, a)
	}
}
