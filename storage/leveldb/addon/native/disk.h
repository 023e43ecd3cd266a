// The activity of one data directory, from which the server tells a hung disk from a busy one.

#pragma once

#include <atomic>
#include <list>
#include <map>
#include <mutex>
#include <string>

namespace pegasus {

class Disk {
 public:
  // The result is never destroyed.
  static Disk* Named(const std::string& name) {
    static std::mutex mutex;
    static auto* const disks = new std::map<std::string, Disk>;
    std::lock_guard lock(mutex);
    return &(*disks)[name];
  }

  // Exists while a thread reads from the disk.
  class Read {
   public:
    explicit Read(Disk* disk) : disk_(disk) {
      std::lock_guard lock(disk_->mutex_);
      position_ = disk_->running_.insert(disk_->running_.end(), ++disk_->reads_);
    }
    ~Read() {
      std::lock_guard lock(disk_->mutex_);
      disk_->running_.erase(position_);
    }

   private:
    Disk* const disk_;
    std::list<uint64_t>::iterator position_;
  };

  // Returns the serial number of the oldest running read, or 0.
  uint64_t OldestRead() {
    std::lock_guard lock(mutex_);
    return running_.empty() ? 0 : running_.front();
  }

  // The SST files that have been synced.
  std::atomic<uint64_t> syncs{0};

 private:
  std::mutex mutex_;
  std::list<uint64_t> running_;
  uint64_t reads_ = 0;
};

}  // namespace pegasus
