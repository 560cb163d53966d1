package etcd

import "cmp"

// alarm is an alarm that a member of etcd has raised. In the database, it is a key of the bucket
// "alarm": an etcdserverpb.AlarmMember.
type alarm struct{ member, kind uint64 }

func (a alarm) compare(b alarm) int { return cmp.Compare(a.member, b.member) }

// decodeAlarm decodes a key of the bucket "alarm".
func decodeAlarm(key []byte) (alarm, error) {
	const memberField, kindField = 1, 2
	numbers, err := decodeNumbers(key)
	if err != nil {
		return alarm{}, err
	}
	return alarm{member: numbers[memberField], kind: numbers[kindField]}, nil
}

// Numbers of etcd v3.5.15 api/etcdserverpb/rpc.proto and raft_internal.proto.
const (
	alarmNone    = 0
	alarmNoSpace = 1 // the only other kind is CORRUPT

	entryNormal = 0  // the type of an entry that holds a request
	alarmField  = 10 // the field of a request that holds an AlarmRequest
	actionRaise = 1
	actionClear = 2
)

// applyAlarm updates raised if request, the data of a raft entry, raises or clears an alarm. It
// ignores other requests, and those that do not decode.
func applyAlarm(raised map[alarm]bool, request []byte) {
	_, alarmRequest, err := decodeFields(request, alarmField)
	if err != nil {
		return
	}
	numbers, err := decodeNumbers(alarmRequest)
	if err != nil {
		return
	}
	const actionField, memberField, kindField = 1, 2, 3
	a := alarm{member: numbers[memberField], kind: numbers[kindField]}
	if a.kind == alarmNone {
		return
	}
	switch numbers[actionField] {
	case actionRaise:
		raised[a] = true
	case actionClear:
		delete(raised, a)
	}
}
