package deletedrows

import (
	"cmp"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// syncEvery is the least number of bytes between two syncs in the background.
const syncEvery = 16 << 20

// earlySyncFS creates files that the disk stores while later lines are still being encoded.
// Otherwise it would begin only with the final sync.
type earlySyncFS struct{ fsys.FS }

func (fs earlySyncFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	file, err := fs.FS.Create(name, category)
	if err != nil {
		return nil, err
	}
	return &earlySyncFile{File: file}, nil
}

// earlySyncFile syncs its data in the background. Linux reports a failed write to only one sync, so
// a later call must return the error of each.
type earlySyncFile struct {
	vfs.File
	unsynced int        // bytes since the last sync has begun
	running  chan error // gets the result of that sync; nil after wait
}

func (f *earlySyncFile) Write(b []byte) (int, error) {
	n, err := f.File.Write(b)
	f.unsynced += n
	isBusy := f.running != nil && len(f.running) == 0
	if err != nil || f.unsynced < syncEvery || isBusy {
		return n, err
	}
	if err := f.wait(); err != nil {
		return n, err
	}
	result := make(chan error, 1)
	f.running, f.unsynced = result, 0
	go func() { result <- fsys.Catch(f.File.SyncData) }()
	return n, nil
}

// wait returns the result of the sync in the background, if there is one.
func (f *earlySyncFile) wait() (err error) {
	if f.running != nil {
		err, f.running = <-f.running, nil
	}
	return err
}

func (f *earlySyncFile) Sync() error { return cmp.Or(f.wait(), f.File.Sync()) }

func (f *earlySyncFile) Close() error { return cmp.Or(f.wait(), f.File.Close()) }
