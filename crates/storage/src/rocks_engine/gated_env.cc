// A file system for RocksDB that keeps compactions out of the disk's reserve, and never fails another write for lack of space.
// The decisions are in disk_gate.rs.

#include <cstdint>
#include <memory>
#include <string>

#include "rocksdb/file_system.h"

extern "C" {
// As in RocksDB's db/c.cc.
struct rocksdb_env_t {
  rocksdb::Env* rep;
  bool is_default;
};

// See `GateCallbacks` in gated_env.rs.
struct GateCallbacks {
  void* gate;
  void (*drop_gate)(void* gate);
  bool (*admits_compaction)(const void* gate, uint64_t bytes);
  bool (*make_room)(const void* gate, bool is_compaction, uint64_t bytes);
};
}

namespace {
using namespace rocksdb;

bool LacksSpace(const IOStatus& status) {
  return !status.ok() && (status.IsNoSpace() || status.ToString().ends_with("Disk quota exceeded"));
}

class GatedFile final : public FSWritableFileOwnerWrapper {
 public:
  GatedFile(std::unique_ptr<FSWritableFile> file, const std::string& name, const GateCallbacks& rust)
      : FSWritableFileOwnerWrapper(std::move(file)), is_table_(name.ends_with(".sst")), rust_(rust) {}

  IOStatus Append(const Slice& data, const IOOptions& options, IODebugContext* debug) override {
    // A compaction also writes to the manifest, which must not fail.
    const bool is_compaction = is_table_ && options.io_activity == Env::IOActivity::kCompaction;
    if (is_compaction && !rust_.admits_compaction(rust_.gate, data.size())) return IOStatus::NoSpace("the rest is reserved");
    const uint64_t size = target()->GetFileSize(options, debug);
    for (;;) {
      IOStatus status = target()->Append(data, options, debug);
      if (!LacksSpace(status) || !rust_.make_room(rust_.gate, is_compaction, data.size())) return status;
      // Unlike a failed sync, a refused write loses nothing before it. But a part of it may be in the file.
      if (status = target()->Truncate(size, options, debug); !status.ok()) return status;
    }
  }

  IOStatus Append(const Slice& data, const IOOptions& options, const DataVerificationInfo&, IODebugContext* debug) override {
    return Append(data, options, debug);
  }

  // A compaction would allocate its whole file here, past the gate.
  void PrepareWrite(size_t offset, size_t length, const IOOptions& options, IODebugContext* debug) override {
    if (!is_table_) target()->PrepareWrite(offset, length, options, debug);
  }

 private:
  bool is_table_;
  GateCallbacks rust_;
};

// It leaves ReopenWritableFile alone: RocksDB reopens a file only to sync or to truncate it.
class GatedFileSystem final : public FileSystemWrapper {
 public:
  explicit GatedFileSystem(const GateCallbacks& rust) : FileSystemWrapper(FileSystem::Default()), rust_(rust) {}
  ~GatedFileSystem() override { rust_.drop_gate(rust_.gate); }

  const char* Name() const override { return "GatedFileSystem"; }

  IOStatus NewWritableFile(const std::string& name, const FileOptions& options, std::unique_ptr<FSWritableFile>* file,
                           IODebugContext* debug) override {
    return Wrap(Persist([&] { return target()->NewWritableFile(name, options, file, debug); }), name, file);
  }

  IOStatus ReuseWritableFile(const std::string& name, const std::string& old_name, const FileOptions& options,
                             std::unique_ptr<FSWritableFile>* file, IODebugContext* debug) override {
    return Wrap(Persist([&] { return target()->ReuseWritableFile(name, old_name, options, file, debug); }), name, file);
  }

  IOStatus RenameFile(const std::string& from, const std::string& to, const IOOptions& options, IODebugContext* debug) override {
    return Persist([&] { return target()->RenameFile(from, to, options, debug); });
  }

 private:
  template <class Call>
  IOStatus Persist(Call call) {
    IOStatus status = call();
    while (LacksSpace(status) && rust_.make_room(rust_.gate, false, 0)) status = call();
    return status;
  }

  IOStatus Wrap(IOStatus opened, const std::string& name, std::unique_ptr<FSWritableFile>* file) {
    if (opened.ok()) *file = std::make_unique<GatedFile>(std::move(*file), name, rust_);
    return opened;
  }

  GateCallbacks rust_;
};
}  // namespace

// For encrypted_env.cc.
std::shared_ptr<FileSystem> NewGatedFileSystem(const GateCallbacks* rust) { return std::make_shared<GatedFileSystem>(*rust); }

extern "C" rocksdb_env_t* shanghai_gated_env(const GateCallbacks* rust) {
  return new rocksdb_env_t{NewCompositeEnv(NewGatedFileSystem(rust)).release(), false};
}
