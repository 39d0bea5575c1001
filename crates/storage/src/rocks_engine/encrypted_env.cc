// A file system for RocksDB that encrypts files. RocksDB's C API has no way to supply one. Keys and ciphers stay in
// encrypted_env.rs.
//
// RocksDB's own EncryptedFileSystem cannot have encrypted and plain files side by side, so only its file classes are used.

#include <algorithm>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>

#include "rocksdb/env_encryption.h"

extern "C" {
// As in RocksDB's db/c.cc.
struct rocksdb_env_t {
  rocksdb::Env* rep;
  bool is_default;
};

// See `Callbacks` in encrypted_env.rs.
struct Callbacks {
  void* keys;
  void (*drop_keys)(void* keys);
  void* (*create)(const void* keys, char* prefix, size_t length);
  bool (*open)(const void* keys, const char* prefix, size_t length, void** stream);
  bool (*has_active_key)(const void* keys, const char* prefix, size_t length);
  void (*apply)(const void* stream, uint64_t offset, char* bytes, size_t length);
  void (*drop_stream)(void* stream);
};
}

// From gated_env.cc.
struct GateCallbacks;
std::shared_ptr<rocksdb::FileSystem> NewGatedFileSystem(const GateCallbacks* rust);

namespace {
using namespace rocksdb;

#define TRY(call) \
  if (IOStatus status = (call); !status.ok()) return status

// The header has a page to itself, so a torn append cannot damage it.
constexpr size_t kPrefixBytes = 4096;

class Stream final : public BlockAccessCipherStream {
 public:
  Stream(const Callbacks& rust, void* stream) : rust_(rust), stream_(stream, rust.drop_stream) {}

  size_t BlockSize() override { return 1; }

  Status Encrypt(uint64_t offset, char* bytes, size_t length) override {
    if (length > 0) rust_.apply(stream_.get(), offset, bytes, length);
    return Status::OK();
  }

  Status Decrypt(uint64_t offset, char* bytes, size_t length) override { return Encrypt(offset, bytes, length); }

 private:
  void AllocateScratch(std::string&) override {}
  Status EncryptBlock(uint64_t index, char* byte, char*) override { return Encrypt(index, byte, 1); }
  Status DecryptBlock(uint64_t index, char* byte, char*) override { return Encrypt(index, byte, 1); }

  Callbacks rust_;
  std::unique_ptr<void, void (*)(void*)> stream_;
};

// Reads a log or a manifest. A power failure can leave zeros in place of unsynced bytes. Decrypted, they would be noise, which
// RocksDB's log reader reports as corruption, or loops on forever. So a hole stays zero, and one at the end is cut off.
class LogFile final : public FSSequentialFile {
 public:
  // The first zeros of a hole may be the last bytes of a record. So many are decrypted, which is too few for another record's header.
  static constexpr size_t kDoubtfulZeros = 6;
  // Ciphertext never has so many zeros in a row.
  static constexpr size_t kHoleBytesMin = 16;

  LogFile(std::unique_ptr<FSRandomAccessFile> file, std::unique_ptr<Stream> stream) : file_(std::move(file)), stream_(std::move(stream)) {}

  IOStatus FindEnd(uint64_t size) {
    char buffer[kPrefixBytes];
    uint64_t written = size;
    for (bool found = false; !found && written > kPrefixBytes;) {
      Slice page;
      written -= sizeof buffer;
      TRY(file_->Read(written, sizeof buffer, IOOptions(), &page, buffer, nullptr));
      const size_t last = page.ToStringView().find_last_not_of('\0');
      if ((found = last != std::string::npos)) written += last + 1;
    }
    end_ = std::min(size, written + kDoubtfulZeros);
    return IOStatus::OK();
  }

  IOStatus Read(size_t length, const IOOptions& options, Slice* result, char* scratch, IODebugContext* debug) override {
    *result = Slice();
    // RocksDB fails a read of no bytes.
    if (length > 0 && offset_ < end_) TRY(file_->Read(offset_, std::min<uint64_t>(length, end_ - offset_), options, result, scratch, debug));
    const std::string_view bytes(scratch, result->size());
    for (size_t start = 0; start < bytes.size();) {
      const size_t hole = std::min(bytes.size(), bytes.find(std::string(kHoleBytesMin, '\0'), start));
      const size_t next = bytes.find_first_not_of('\0', hole);
      stream_->Decrypt(offset_ + start, scratch + start, std::min(bytes.size(), hole + kDoubtfulZeros) - start).PermitUncheckedError();
      start = next;
    }
    return Skip(bytes.size());
  }

  IOStatus Skip(uint64_t length) override {
    offset_ += length;
    return IOStatus::OK();
  }

 private:
  std::unique_ptr<FSRandomAccessFile> file_;
  std::unique_ptr<Stream> stream_;
  uint64_t offset_ = kPrefixBytes;
  uint64_t end_ = 0;
};

class EncryptingFileSystem final : public FileSystemWrapper {
 public:
  EncryptingFileSystem(const Callbacks& rust, const GateCallbacks* gate) : FileSystemWrapper(NewGatedFileSystem(gate)), rust_(rust) {}
  ~EncryptingFileSystem() override { rust_.drop_keys(rust_.keys); }

  const char* Name() const override { return "EncryptingFileSystem"; }

  IOStatus NewSequentialFile(const std::string& name, const FileOptions& options, std::unique_ptr<FSSequentialFile>* file,
                             IODebugContext* debug) override {
    std::unique_ptr<Stream> stream;
    TRY(target()->NewSequentialFile(name, options, file, debug));
    TRY(OpenStream(name, &stream));
    if (!stream) return IOStatus::OK();
    std::unique_ptr<FSRandomAccessFile> stored;
    uint64_t size = 0;
    TRY(target()->NewRandomAccessFile(name, options, &stored, debug));
    TRY(target()->GetFileSize(name, IOOptions(), &size, debug));
    auto log = std::make_unique<LogFile>(std::move(stored), std::move(stream));
    TRY(log->FindEnd(size));
    *file = std::move(log);
    return IOStatus::OK();
  }

  IOStatus NewRandomAccessFile(const std::string& name, const FileOptions& options, std::unique_ptr<FSRandomAccessFile>* file,
                               IODebugContext* debug) override {
    std::unique_ptr<Stream> stream;
    TRY(OpenStream(name, &stream));
    TRY(target()->NewRandomAccessFile(name, options, file, debug));
    return Wrap<EncryptedRandomAccessFile>(file, std::move(stream));
  }

  IOStatus NewWritableFile(const std::string& name, const FileOptions& options, std::unique_ptr<FSWritableFile>* file,
                           IODebugContext* debug) override {
    TRY(target()->NewWritableFile(name, options, file, debug));
    // These become CURRENT, IDENTITY and OPTIONS, which hold no data and cannot all be rewritten for a new key.
    return name.ends_with(".dbtmp") ? IOStatus::OK() : BeginFile(file);
  }

  IOStatus ReopenWritableFile(const std::string& name, const FileOptions& options, std::unique_ptr<FSWritableFile>* file,
                              IODebugContext* debug) override {
    if (FileExists(name, IOOptions(), debug).IsNotFound()) return NewWritableFile(name, options, file, debug);
    std::unique_ptr<Stream> stream;
    TRY(OpenStream(name, &stream));
    TRY(target()->ReopenWritableFile(name, options, file, debug));
    return Wrap<EncryptedWritableFile>(file, std::move(stream));
  }

  // A recycled log gets a new salt. It keeps old bytes behind its end, so one with another key, or none, is not recycled.
  IOStatus ReuseWritableFile(const std::string& name, const std::string& old_name, const FileOptions& options,
                             std::unique_ptr<FSWritableFile>* file, IODebugContext* debug) override {
    std::string prefix;
    TRY(ReadPrefix(old_name, &prefix));
    if (!rust_.has_active_key(rust_.keys, prefix.data(), prefix.size())) {
      TRY(DeleteFile(old_name, IOOptions(), debug));
      return NewWritableFile(name, options, file, debug);
    }
    TRY(target()->ReuseWritableFile(name, old_name, options, file, debug));
    return BeginFile(file);
  }

  IOStatus NewRandomRWFile(const std::string& name, const FileOptions&, std::unique_ptr<FSRandomRWFile>*, IODebugContext*) override {
    return IOStatus::NotSupported("overwriting would reuse the keystream", name);
  }

  IOStatus Truncate(const std::string& name, size_t, const IOOptions&, IODebugContext*) override {
    return IOStatus::NotSupported("a later append would reuse the keystream", name);
  }

  IOStatus GetFileSize(const std::string& name, const IOOptions& options, uint64_t* size, IODebugContext* debug) override {
    TRY(target()->GetFileSize(name, options, size, debug));
    // LOCK is empty. Closing any descriptor of it would release the lock.
    if (*size == 0) return IOStatus::OK();
    std::unique_ptr<Stream> stream;
    TRY(OpenStream(name, &stream));
    if (stream) *size -= std::min<uint64_t>(*size, kPrefixBytes);
    return IOStatus::OK();
  }

  IOStatus GetChildrenFileAttributes(const std::string& directory, const IOOptions& options, std::vector<FileAttributes>* files,
                                     IODebugContext* debug) override {
    return FileSystem::GetChildrenFileAttributes(directory, options, files, debug);
  }

  void SupportedOps(int64_t& operations) override {
    target()->SupportedOps(operations);
    operations &= 1 << FSSupportedOps::kFSPrefetch;
  }

 private:
  template <class Encrypted, class File>
  static IOStatus Wrap(std::unique_ptr<File>* file, std::unique_ptr<Stream> stream) {
    if (stream) *file = std::make_unique<Encrypted>(std::move(*file), std::move(stream), kPrefixBytes);
    return IOStatus::OK();
  }

  IOStatus BeginFile(std::unique_ptr<FSWritableFile>* file) {
    std::string prefix(kPrefixBytes, '\0');
    void* created = rust_.create(rust_.keys, prefix.data(), prefix.size());
    if (created == nullptr) return IOStatus::OK();
    auto stream = std::make_unique<Stream>(rust_, created);
    TRY((*file)->Append(prefix, IOOptions(), nullptr));
    return Wrap<EncryptedWritableFile>(file, std::move(stream));
  }

  IOStatus ReadPrefix(const std::string& name, std::string* prefix) {
    std::unique_ptr<FSRandomAccessFile> file;
    char buffer[kPrefixBytes];
    Slice read;
    TRY(target()->NewRandomAccessFile(name, FileOptions(), &file, nullptr));
    TRY(file->Read(0, kPrefixBytes, IOOptions(), &read, buffer, nullptr));
    *prefix = read.ToString();
    return IOStatus::OK();
  }

  // Leaves `stream` empty if the file is not encrypted.
  IOStatus OpenStream(const std::string& name, std::unique_ptr<Stream>* stream) {
    std::string prefix;
    void* opened = nullptr;
    TRY(ReadPrefix(name, &prefix));
    if (!rust_.open(rust_.keys, prefix.data(), prefix.size(), &opened)) return IOStatus::IOError("the encryption key is missing", name);
    if (opened != nullptr) *stream = std::make_unique<Stream>(rust_, opened);
    return IOStatus::OK();
  }

  Callbacks rust_;
};
}  // namespace

extern "C" rocksdb_env_t* shanghai_encrypted_env(Callbacks rust, const GateCallbacks* gate) {
  return new rocksdb_env_t{NewCompositeEnv(std::make_shared<EncryptingFileSystem>(rust, gate)).release(), false};
}
