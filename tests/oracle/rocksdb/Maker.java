import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.Paths;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.rocksdb.BlockBasedTableConfig;
import org.rocksdb.BloomFilter;
import org.rocksdb.ColumnFamilyDescriptor;
import org.rocksdb.ColumnFamilyHandle;
import org.rocksdb.ColumnFamilyOptions;
import org.rocksdb.CompressionType;
import org.rocksdb.DBOptions;
import org.rocksdb.FlushOptions;
import org.rocksdb.RocksDB;

/**
 * Real RocksDB as the writer of a database that looks like TiKV's. {@code java Maker DIR OPS CF...} makes DIR with these column
 * families, and does what the lines of OPS say: {@code put CF KEY VALUE}, {@code del CF KEY}, {@code flush CF}, {@code compact CF},
 * separated by tabs, bytes in hex. What is not flushed stays in the write-ahead log. The options are TiKV's defaults where stock
 * RocksDB has them (tikv/tikv src/config/mod.rs DefaultCfConfig, WriteCfConfig, LockCfConfig, RaftCfConfig).
 */
public final class Maker {
  public static void main(String[] args) {
    try {
      RocksDB.loadLibrary();
      make(args);
    } catch (Exception e) {
      System.err.println(e.getClass().getSimpleName() + ": " + e.getMessage());
      System.exit(1);
    }
  }

  private static void make(String[] args) throws Exception {
    Path dir = Paths.get(args[0]);
    Files.createDirectories(dir);
    List<ColumnFamilyDescriptor> families = new ArrayList<>();
    for (int i = 2; i < args.length; i++) {
      families.add(new ColumnFamilyDescriptor(args[i].getBytes(StandardCharsets.UTF_8), options(args[i])));
    }
    List<ColumnFamilyHandle> handles = new ArrayList<>();
    Map<String, ColumnFamilyHandle> byName = new HashMap<>();
    try (DBOptions o = new DBOptions().setCreateIfMissing(true).setCreateMissingColumnFamilies(true).setMaxOpenFiles(256);
        RocksDB db = RocksDB.open(o, dir.toString(), families, handles);
        FlushOptions wait = new FlushOptions().setWaitForFlush(true)) {
      for (int i = 0; i < handles.size(); i++) {
        byName.put(args[i + 2], handles.get(i));
      }
      for (String line : Files.readAllLines(Paths.get(args[1]))) {
        String[] w = line.split("\t", -1);
        ColumnFamilyHandle cf = byName.get(w[1]);
        switch (w[0]) {
          case "put" -> db.put(cf, unhex(w[2]), unhex(w[3]));
          case "del" -> db.delete(cf, unhex(w[2]));
          case "flush" -> db.flush(wait, cf);
          case "compact" -> db.compactRange(cf);
          default -> throw new IllegalArgumentException("unknown operation " + w[0]);
        }
      }
      for (ColumnFamilyHandle handle : handles) {
        handle.close();
      }
    }
  }

  static ColumnFamilyOptions options(String cf) {
    boolean data = cf.equals("default") || cf.equals("write");
    CompressionType no = CompressionType.NO_COMPRESSION;
    CompressionType lz4 = data ? CompressionType.LZ4_COMPRESSION : no;
    CompressionType zstd = data ? CompressionType.ZSTD_COMPRESSION : no;
    return new ColumnFamilyOptions().setDisableAutoCompactions(true).setForceConsistencyChecks(false)
        .setLevelCompactionDynamicLevelBytes(true)
        .setCompressionPerLevel(List.of(no, no, lz4, lz4, lz4, zstd, zstd))
        .setTableFormatConfig(new BlockBasedTableConfig().setFormatVersion(2).setBlockSize(16 << 10)
            .setFilterPolicy(new BloomFilter(10, false)).setWholeKeyFiltering(!cf.equals("write")));
  }

  private static byte[] unhex(String s) {
    byte[] b = new byte[s.length() / 2];
    for (int i = 0; i < b.length; i++) {
      b[i] = (byte) Integer.parseInt(s, 2 * i, 2 * i + 2, 16);
    }
    return b;
  }
}
