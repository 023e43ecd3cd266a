// How LevelDB reads and writes SST files. They are never mapped into memory, because the kernel
// reads up to 512 KiB around each mapped row, and an unreadable sector would kill the process.

#pragma once

#include <fcntl.h>
#include <unistd.h>

#include "leveldb/env.h"
#include "shared_cache.h"

namespace pegasus {

using leveldb::Slice;
using leveldb::Status;

inline Status SystemError(const std::string& path) {
  return Status::IOError(path, strerror(errno));
}

// Borrows a descriptor for each read, so that a file's index can stay cached without one.
class TableReader : public leveldb::RandomAccessFile {
 public:
  explicit TableReader(std::string path) : path_(std::move(path)) {}
  ~TableReader() override { caches.descriptors.Erase(key_); }

  Status Read(uint64_t offset, size_t size, Slice* result, char* scratch) const override {
    SharedCache::Entry* entry = caches.descriptors.Lookup(key_);
    if (entry == nullptr) {
      const intptr_t fd = open(path_.c_str(), O_RDONLY | O_CLOEXEC);
      if (fd < 0) return SystemError(path_);
      entry = caches.descriptors.Insert(key_, reinterpret_cast<void*>(fd), 1, Close);
    }
    const ssize_t count = pread(reinterpret_cast<intptr_t>(entry->value), scratch, size, offset);
    Status status = count < 0 ? SystemError(path_) : Status::OK();
    caches.descriptors.Release(entry);
    *result = Slice(scratch, count < 0 ? 0 : count);
    // LevelDB would parse a footer without checking its length.
    if (status.ok() && result->size() < size) return Status::Corruption("truncated block read");
    return status;
  }

 private:
  static void Close(const Slice&, void* fd) { close(reinterpret_cast<intptr_t>(fd)); }

  const std::string path_;
  const SharedCache::Key key_{SharedCache::NewId(), 0};
};

// Writes in large pieces, because a system call for each block is much of a compaction's time.
class TableWriter : public leveldb::WritableFile {
 public:
  TableWriter(std::string path, int fd) : path_(std::move(path)), fd_(fd) {
    buffer_.reserve(kPieceBytes);
  }
  ~TableWriter() override { close(fd_); }

  Status Append(const Slice& data) override {
    for (Slice rest = data; !rest.empty();) {
      const size_t size = std::min(rest.size(), kPieceBytes - buffer_.size());
      buffer_.append(rest.data(), size);
      rest.remove_prefix(size);
      if (buffer_.size() == kPieceBytes && !Drain()) return SystemError(path_);
    }
    return Status::OK();
  }
  Status Flush() override { return Status::OK(); }
  Status Sync() override {
    return Drain() && fdatasync(fd_) == 0 ? Status::OK() : SystemError(path_);
  }
  Status Close() override { return Drain() ? Status::OK() : SystemError(path_); }

 private:
  static constexpr size_t kPieceBytes = 256 << 10;

  bool Drain() {
    for (Slice rest = buffer_; !rest.empty();) {
      const ssize_t count = write(fd_, rest.data(), rest.size());
      if (count >= 0) rest.remove_prefix(count);
      else if (errno != EINTR) return false;
    }
    // Starting the write-back now avoids one long burst, behind which log syncs would wait.
    if (buffer_.size() == kPieceBytes) sync_file_range(fd_, 0, 0, SYNC_FILE_RANGE_WRITE);
    buffer_.clear();
    return true;
  }

  const std::string path_;
  const int fd_;
  std::string buffer_;
};

class TableEnv : public leveldb::EnvWrapper {
 public:
  TableEnv() : EnvWrapper(Env::Default()) {}

  Status NewRandomAccessFile(const std::string& path, leveldb::RandomAccessFile** file) override {
    *file = new TableReader(path);
    return Status::OK();
  }

  Status NewWritableFile(const std::string& path, leveldb::WritableFile** file) override {
    if (path.substr(path.size() - 4) != ".ldb") return target()->NewWritableFile(path, file);
    const int fd = open(path.c_str(), O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0666);
    if (fd < 0) return SystemError(path);
    *file = new TableWriter(path, fd);
    return Status::OK();
  }

  // Every job returns its status, so LevelDB's text log would only hold a descriptor.
  Status NewLogger(const std::string& path, leveldb::Logger**) override {
    return Status::NotSupported(path);
  }
};

}  // namespace pegasus
