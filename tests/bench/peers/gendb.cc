// gendb DIR [keys=N] [versions=N] [value=BYTES] [recent=N] [model=N] [locks=N] [file=BYTES] [mem=BYTES] [bottom=lz4|zstd] [schema=1]
//
// Writes a TiKV-shaped data directory with real RocksDB: db/ and raft/, one region over everything. The rows are written version by
// version in shuffled order and compacted as RocksDB sees fit; the last part stays in the write-ahead log, and the process exits
// without closing, as a killed TiKV does. recent=N writes N more versions of a hot tenth of the rows, a month after everything else has
// been compacted, so that they lie in the top levels only. model=N: the hot rows, and the rows with locks, are those of a store of N rows.
// schema=1: the values are rows of TiDB, and the tables 100 to 107 have a schema.
// Prints the highest commit_ts after each round of versions.
#include "tikvlike.h"

#include <sys/stat.h>

#include <random>
using namespace tl;

// Protobuf by hand: field number, varint.
static void PB(std::string* s, int field, uint64_t v) {
  s->push_back(char(field << 3));
  PutVarint(s, v);
}
static void PB(std::string* s, int field, const std::string& v) {
  s->push_back(char(field << 3 | 2));
  PutVarint(s, v.size());
  *s += v;
}
static std::string Local(int kind, uint64_t region, int suffix) {
  std::string k = {1, char(kind)};
  PutBE64(&k, region);
  k.push_back(char(suffix));
  return k;
}

// Identity:  StoreIdent, RegionLocalState, RaftApplyState, RaftLocalState of one store with region 2 over the whole key space.
static void Identity(const std::string& dir, DB* db, std::vector<ColumnFamilyHandle*>& h) {
  WriteOptions wo;
  std::string ident, epoch, peer, region, state, truncated, apply, hard, raft;
  PB(&ident, 1, 7000000000000000001ull);
  PB(&ident, 2, 1);
  Must(db->Put(wo, h[0], std::string{1, 1}, ident));
  PB(&epoch, 1, 1);
  PB(&epoch, 2, 1);
  PB(&region, 1, 2);
  PB(&region, 4, epoch);
  PB(&peer, 1, 3);
  PB(&peer, 2, 1);
  PB(&region, 5, peer);
  PB(&state, 2, region);
  Must(db->Put(wo, h[3], Local(3, 2, 1), state));
  PB(&truncated, 1, 5);
  PB(&truncated, 2, 5);
  PB(&apply, 1, 5);
  PB(&apply, 3, 5);
  PB(&apply, 4, 5);
  PB(&apply, 2, truncated);
  Must(db->Put(wo, h[3], Local(2, 2, 3), apply));
  Options o;
  o.create_if_missing = true;
  DB* rdb = nullptr;
  Must(DB::Open(o, dir + "/raft", &rdb));
  PB(&hard, 1, 5);
  PB(&hard, 2, 3);
  PB(&hard, 3, 5);
  PB(&raft, 1, hard);
  PB(&raft, 2, 5);
  WriteOptions sync;
  sync.sync = true;
  Must(rdb->Put(sync, Local(2, 2, 2), raft));
  delete rdb;
  // Families without new records would keep every log alive.
  for (auto x : h) Must(db->Flush(FlushOptions(), x));
}

static std::string MetaKey(const std::string& name, const std::string& field) {
  std::string k = "m" + EncodeBytes(name);
  PutBE64(&k, 'h');
  return k + EncodeBytes(field);
}

// Schema writes the database bench with the tables t100 to t107.
static void Schema(DB* db, std::vector<ColumnFamilyHandle*>& h, uint64_t ts) {
  auto put = [&](const std::string& key, const std::string& value) {
    std::string w = "P";
    PutVarint(&w, ts - 1);
    Must(db->Put(WriteOptions(), h[0], DataKey(key, ts - 1), value));
    Must(db->Put(WriteOptions(), h[2], DataKey(key, ts), w));
  };
  put(MetaKey("DBs", "DB:1"), R"({"id":1,"db_name":"bench","state":5})");
  for (int t = 100; t < 108; t++) {
    std::string id = std::to_string(t);
    put(MetaKey("DB:1", "Table:" + id), R"({"id":)" + id + R"(,"name":"t)" + id + R"(","state":5,"pk_is_handle":true,)"
        R"("charset":"utf8mb4","cols":[{"id":1,"name":"id","state":5,"type":{"Tp":8,"Flag":3,"Flen":20}},)"
        R"({"id":2,"name":"n","state":5,"type":{"Tp":3,"Flen":11}},)"
        R"({"id":3,"name":"made","state":5,"type":{"Tp":12,"Flen":19}},)"
        R"({"id":4,"name":"price","state":5,"type":{"Tp":246,"Flen":6,"Decimal":4}},)"
        R"({"id":5,"name":"name","state":5,"type":{"Tp":15,"Flen":1000,"Charset":"utf8mb4"}}]})");
  }
}

// TidbRow has the columns n, made, price and name.
static std::string TidbRow(uint32_t n, const std::string& name) {
  std::string r("\x80\x00\x04\x00\x00\x00\x02\x03\x04\x05", 10), data(reinterpret_cast<char*>(&n), 4);
  const uint64_t date = 0x19a6694d45000000;  // 2020-05-20 20:53:05
  data.append(reinterpret_cast<const char*>(&date), 8);
  data.append("\x06\x04\x8b\x26\xac", 5);  // 11.9900
  for (size_t end : {size_t(4), size_t(12), size_t(17), 17 + name.size()}) {
    r.push_back(char(end));
    r.push_back(char(end >> 8));
  }
  return r + data + name;
}

int main(int c, char** v) {
  if (c < 2) {
    fprintf(stderr, "usage: gendb DIR [name=value ...]\n");
    return 2;
  }
  std::string dir = v[1];
  Args a(c, v, 2);
  const uint64_t keys = a.num("keys", 1000000), versions = a.num("versions", 6), vb = a.num("value", 100), recent = a.num("recent", 0),
                 model = a.num("model", keys),
                 locks = a.num("locks", 0), schema = a.num("schema", 0);
  mkdir(dir.c_str(), 0755);
  if (FILE* f = fopen((dir + "/LOCK").c_str(), "w")) fclose(f);
  std::vector<ColumnFamilyHandle*> h;
  uint64_t ts = 430315739761082369ull;
  Tso = ts;
  DB* db = Open(dir + "/db", &h, true, a.shape());
  Identity(dir, db, h);
  std::mt19937_64 rng(42);
  WriteOptions wo;
  std::string pool(1 << 20, 0);
  for (size_t i = 0; i < pool.size(); i++) pool[i] = (i / 64) % 2 ? char(rng()) : char('a' + i % 7);
  if (schema) {
    for (size_t i = 0; i < pool.size(); i++) pool[i] = "etaoin shrdlu'\n"[rng() % 15];
    Schema(db, h, ts - 1);
  }
  auto round = [&](uint64_t r, uint64_t n, uint64_t among) {
    WriteBatch b;
    for (uint64_t i = 0; i < n; i++) {
      uint64_t hdl = (i * 2654435761ull + r * 40503) % among;
      uint64_t start = ts;
      ts += 1 + (rng() & 3);
      uint64_t commit = ts++;
      std::string uk = RowKey(100 + hdl % 8, hdl);
      std::string val(pool.data() + (rng() % (pool.size() - vb)), vb), w;
      if (schema) val = TidbRow(uint32_t(i), val);
      w.push_back((i * 0x9E3779B97F4A7C15ull >> 60) == 0 ? 'D' : 'P');
      PutVarint(&w, start);
      if (w[0] == 'P') {
        if (val.size() <= 255) {
          w.push_back('v');
          w.push_back(char(val.size()));
          w += val;
        } else {
          Must(b.Put(h[0], DataKey(uk, start), val));
        }
      }
      Must(b.Put(h[2], DataKey(uk, commit), w));
      if (b.Count() >= 128 || i + 1 == n) {
        Must(db->Write(wo, &b));
        b.Clear();
        Tso = ts;
      }
    }
    printf("round %llu max_commit_ts %llu\n", (unsigned long long)r, (unsigned long long)ts - 1);
    fflush(stdout);
  };
  for (uint64_t r = 0; r < versions; r++) round(r, keys, keys);
  if (recent) {
    for (int f : {0, 2}) Must(db->Flush(FlushOptions(), h[f]));
    CompactRangeOptions co;
    co.bottommost_level_compaction = BottommostLevelCompaction::kForce;
    co.max_subcompactions = 2;
    for (int f : {0, 2}) Must(db->CompactRange(co, h[f], nullptr, nullptr));
    ts += 30ull * 86400 * 1000 << 18;
    Tso = ts;
    round(versions, 1, keys);  // T can be just before the rest
    for (int part = 0; part < 3; part++) {
      round(versions + 1 + part, recent / 3, std::max<uint64_t>(1, model / 10));
      if (part < 2)
        for (int f : {0, 2}) Must(db->Flush(FlushOptions(), h[f]));
    }
  }
  for (uint64_t i = 0; i < locks; i++) {
    uint64_t hdl = (i * 7919) % model;
    std::string uk = RowKey(100 + hdl % 8, hdl), l = "P";
    PutVarint(&l, uk.size() << 1);  // a signed varint
    l += uk;
    PutVarint(&l, ts + i);
    PutVarint(&l, 3000);
    if (vb <= 255) {
      l.push_back('v');
      l.push_back(char(vb));
      l.append(vb, 'L');
    }
    Must(db->Put(wo, h[1], "z" + EncodeBytes(uk), l));
    if (vb > 255) Must(db->Put(wo, h[0], DataKey(uk, ts + i), std::string(vb, 'L')));
  }
  Settle(db, h);
  WriteOptions sync;
  sync.sync = true;
  WriteBatch end;
  end.PutLogData("end");
  Must(db->Write(sync, &end));
  _Exit(0);
}
