// load DIR [mem=BYTES] [now=TSO] : writes a database with TiKV's default compression, as standard
// input says. Its SSTs get the time of now.
//
//   step : kind u8 | length u32 LE | bytes
//   w  write this WriteBatch        n  the same without the write-ahead log
//   f  flush all column families    c  compact them into the lowest level
//   l  the same for the lock column family only
//
// At the end the process exits without closing, as a killed TiKV does.
#include "tikvlike.h"

using namespace tl;

int main(int c, char** v) {
  if (c < 2) {
    fprintf(stderr, "usage: load DIR [name=value ...]\n");
    return 2;
  }
  Shape shape = Args(c, v, 2).shape();
  shape.tikv = true;
  Tso = Args(c, v, 2).num("now", 0);
  std::vector<ColumnFamilyHandle*> h;
  DB* db = Open(v[1], &h, true, shape);
  std::string bytes;
  uint32_t size;
  for (int kind; (kind = getchar()) != EOF;) {
    if (fread(&size, 4, 1, stdin) != 1) return 1;
    bytes.resize(size);
    if (fread(bytes.data(), 1, size, stdin) != size) return 1;
    if (kind == 'w' || kind == 'n') {
      WriteBatch b(bytes);
      WriteOptions wo;
      wo.disableWAL = kind == 'n';
      Must(db->Write(wo, &b));
      continue;
    }
    for (auto cf : h) Must(db->Flush(FlushOptions(), cf));
    CompactRangeOptions co;
    co.bottommost_level_compaction = BottommostLevelCompaction::kForceOptimized;
    if (kind == 'c')
      for (auto cf : h) Must(db->CompactRange(co, cf, nullptr, nullptr));
    if (kind == 'l') Must(db->CompactRange(co, h[1], nullptr, nullptr));
    Settle(db, h);
  }
  Must(db->SyncWAL());
  _Exit(0);
}
