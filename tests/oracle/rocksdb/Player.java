import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.util.ArrayList;
import java.util.HexFormat;
import java.util.List;
import java.util.Properties;
import org.rocksdb.ColumnFamilyDescriptor;
import org.rocksdb.ColumnFamilyHandle;
import org.rocksdb.DBOptions;
import org.rocksdb.EnvOptions;
import org.rocksdb.FlushOptions;
import org.rocksdb.IngestExternalFileOptions;
import org.rocksdb.Options;
import org.rocksdb.RocksDB;
import org.rocksdb.RocksDBException;
import org.rocksdb.RocksIterator;
import org.rocksdb.SstFileWriter;
import org.rocksdb.WriteBatch;
import org.rocksdb.WriteOptions;

/**
 * Real RocksDB as a database that meets a fault. Each line of standard input names a file with a script. The answer is what the
 * script prints, and then the line {@code end}, or {@code end ERROR}. Words are separated by spaces, and bytes are hex.
 *
 * <p>The first line of a script is {@code DIR PROGRESS CF,CF... OPTION=VALUE...}: the database to open, and its DBOptions. Then:
 * <pre>
 * put CF KEY VALUE, delete CF KEY   add to a batch
 * write [sync]                      writes the batch
 * sync                              syncs the write-ahead logs
 * switch CF                         begins a new memtable and a new log; the flush waits for the next "flush"
 * flush CF, compact CF, reopen
 * upload FILE KEY VALUE...          writes an SST; FILE is relative to the parent of DIR
 * ingest CF FILE, remove FILE       ingests a hard link of that SST; deletes it
 * dump                              prints "CF KEY VALUE" for each row
 * done                              appends a byte to the file PROGRESS
 * </pre>
 *
 * <p>TiKV dies at the first error, but this process has to close the database. Before that, it creates the file PROGRESS.dead, so
 * that the caller can freeze the disk.
 */
public final class Player {
  private static final HexFormat HEX = HexFormat.of().withUpperCase();

  private final Path dir;
  private final Path progress;
  private final List<String> names;
  private final Properties settings = new Properties();
  private final List<ColumnFamilyHandle> handles = new ArrayList<>();
  private final WriteBatch batch = new WriteBatch();
  private final StringBuilder printed = new StringBuilder();
  private RocksDB db;
  private boolean paused;

  private Player(String[] head) {
    dir = Path.of(head[0]);
    progress = Path.of(head[1]);
    names = List.of(head[2].split(","));
    for (String option : List.of(head).subList(3, head.length)) {
      settings.put(option.split("=")[0], option.split("=")[1]);
    }
  }

  public static void main(String[] args) throws Exception {
    RocksDB.loadLibrary();
    var requests = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
    for (String file = requests.readLine(); file != null; file = requests.readLine()) {
      List<String> script = Files.readAllLines(Path.of(file));
      var player = new Player(script.getFirst().split(" "));
      String error = "";
      try {
        player.open();
        for (String line : script.subList(1, script.size())) {
          player.play(line.split(" "));
        }
      } catch (RocksDBException | IOException e) {
        error = " " + e.toString().replace('\n', ' ');
      }
      Files.write(Path.of(player.progress + ".dead"), new byte[0]);
      player.close();
      System.out.println(player.printed + "end" + error);
    }
  }

  private void open() throws RocksDBException {
    var families = new ArrayList<ColumnFamilyDescriptor>();
    for (String name : names) {
      families.add(new ColumnFamilyDescriptor(name.getBytes(StandardCharsets.UTF_8), Maker.options(name)));
    }
    db = RocksDB.open(DBOptions.getDBOptionsFromProps(settings), dir.toString(), families, handles);
  }

  private void close() {
    handles.forEach(ColumnFamilyHandle::close);
    handles.clear();
    if (db != null) {
      db.close();
      db = null;
    }
  }

  private void play(String[] w) throws RocksDBException, IOException {
    switch (w[0]) {
      case "put" -> batch.put(family(w[1]), HEX.parseHex(w[2]), HEX.parseHex(w[3]));
      case "delete" -> batch.delete(family(w[1]), HEX.parseHex(w[2]));
      case "write" -> {
        db.write(new WriteOptions().setSync(w.length > 1), batch);
        batch.clear();
      }
      case "sync" -> db.syncWal();
      case "switch" -> {
        db.pauseBackgroundWork();
        paused = true;
        db.flush(new FlushOptions().setWaitForFlush(false).setAllowWriteStall(true), family(w[1]));
      }
      case "flush" -> {
        if (paused) {
          paused = false;
          db.continueBackgroundWork();
        }
        db.flush(new FlushOptions().setWaitForFlush(true), family(w[1]));
      }
      case "compact" -> db.compactRange(family(w[1]));
      case "reopen" -> {
        close();
        open();
      }
      case "upload" -> upload(w);
      case "ingest" -> ingest(family(w[1]), dir.resolveSibling(w[2]));
      case "remove" -> Files.delete(dir.resolveSibling(w[1]));
      case "dump" -> dump();
      case "done" -> Files.write(progress, new byte[1], StandardOpenOption.CREATE, StandardOpenOption.APPEND);
      default -> throw new IllegalArgumentException("unknown command " + w[0]);
    }
  }

  private ColumnFamilyHandle family(String name) {
    return handles.get(names.indexOf(name));
  }

  private void upload(String[] w) throws RocksDBException, IOException {
    Path file = dir.resolveSibling(w[1]);
    Files.createDirectories(file.getParent());
    try (var writer = new SstFileWriter(new EnvOptions(), new Options(new DBOptions(), Maker.options("write")))) {
      writer.open(file.toString());
      for (int i = 2; i < w.length; i += 2) {
        writer.put(HEX.parseHex(w[i]), HEX.parseHex(w[i + 1]));
      }
      writer.finish();
    }
  }

  private void ingest(ColumnFamilyHandle family, Path file) throws RocksDBException, IOException {
    Path link = Files.createDirectories(file.resolveSibling(".clone")).resolve(file.getFileName());
    Files.createLink(link, file);
    db.ingestExternalFile(family, List.of(link.toString()), new IngestExternalFileOptions().setMoveFiles(true).setWriteGlobalSeqno(false));
  }

  private void dump() throws RocksDBException {
    for (String name : names) {
      try (RocksIterator rows = db.newIterator(family(name))) {
        for (rows.seekToFirst(); rows.isValid(); rows.next()) {
          printed.append(name + " " + HEX.formatHex(rows.key()) + " " + HEX.formatHex(rows.value()) + "\n");
        }
        rows.status();
      }
    }
  }
}
