// How LevelDB reads and writes SST files. They are never mapped into memory, because the kernel
// reads up to 512 KiB around each mapped row, and an unreadable sector would kill the process.

#pragma once

#include <fcntl.h>
#include <unistd.h>

#include "disk.h"
#include "leveldb/env.h"
#include "shared_cache.h"
#include "util/logging.h"

namespace pegasus {

using leveldb::Slice;
using leveldb::Status;

inline Status SystemError(const std::string& path) { return Status::SystemError(path, errno); }

// Borrows a descriptor for each read, so that a file's index can stay cached without one.
class TableReader : public leveldb::RandomAccessFile {
 public:
  TableReader(std::string path, Disk* disk) : path_(std::move(path)), disk_(disk) {}
  ~TableReader() override { caches.descriptors.Erase(key_); }

  Status Read(uint64_t offset, size_t size, Slice* result, char* scratch) const override {
    const Disk::Read running(disk_);
    SharedCache::Entry* entry = caches.descriptors.Lookup(key_);
    if (entry == nullptr) {
      const intptr_t fd = open(path_.c_str(), O_RDONLY | O_CLOEXEC);
      if (fd < 0) return ReadError();
      entry = caches.descriptors.Insert(key_, reinterpret_cast<void*>(fd), 1, Close);
    }
    const int fd = reinterpret_cast<intptr_t>(entry->value);
    Status status;
    // A read that runs into a failing page is short, and only the next one reports the error.
    for (size_t done = 0; done < size && status.ok();) {
      const ssize_t count = pread(fd, scratch + done, size - done, offset + done);
      if (count > 0) done += count;
      else if (count == 0) status = Status::Corruption("truncated block read");
      else if (errno != EINTR) status = ReadError();
    }
    caches.descriptors.Release(entry);
    *result = Slice(scratch, status.ok() ? size : 0);
    return status;
  }

 private:
  Status ReadError() const {
    Status status = SystemError(path_);
    Slice name(strrchr(path_.c_str(), '/') + 1);
    leveldb::ConsumeDecimalNumber(&name, &status.unreadable_file);
    return status;
  }

  static void Close(const Slice&, void* fd) { close(reinterpret_cast<intptr_t>(fd)); }

  const std::string path_;
  Disk* const disk_;
  const SharedCache::Key key_{SharedCache::NewId(), 0};
};

// Writes in large pieces, because a system call for each block is much of a compaction's time.
class TableWriter : public leveldb::WritableFile {
 public:
  TableWriter(std::string path, int fd, Disk* disk) : path_(std::move(path)), fd_(fd), disk_(disk) {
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
    if (!Drain() || fdatasync(fd_) != 0) return SystemError(path_);
    disk_->syncs++;
    return Status::OK();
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
  Disk* const disk_;
  std::string buffer_;
};

class TableEnv : public leveldb::EnvWrapper {
 public:
  explicit TableEnv(Disk* disk) : EnvWrapper(Env::Default()), disk(disk) {}

  Disk* const disk;

  Status NewRandomAccessFile(const std::string& path, leveldb::RandomAccessFile** file) override {
    *file = new TableReader(path, disk);
    return Status::OK();
  }

  Status NewWritableFile(const std::string& path, leveldb::WritableFile** file) override {
    if (path.substr(path.size() - 4) != ".ldb") return target()->NewWritableFile(path, file);
    const int fd = open(path.c_str(), O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0666);
    if (fd < 0) return SystemError(path);
    *file = new TableWriter(path, fd, disk);
    return Status::OK();
  }

  // Every job returns its status, so LevelDB's text log would only hold a descriptor.
  Status NewLogger(const std::string& path, leveldb::Logger**) override {
    return Status::NotSupported(path);
  }
};

}  // namespace pegasus
