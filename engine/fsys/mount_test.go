package fsys

import "testing"

func TestListsMountPoint(t *testing.T) {
	const table = "36 35 8:1 /data/raft /data/my\\040store/raft rw - ext4 /dev/sda1 rw\n" +
		"37 35 8:2 / /ssd rw - ext4 /dev/sdb rw\n"
	for dir, want := range map[string]bool{"/data/my store/raft": true, "/ssd": true,
		"/data/raft": false, "/ssd/raft": false, "/data/my store": false} {
		if listsMountPoint(table, dir) != want {
			t.Errorf("%s: want %v", dir, want)
		}
	}
}
