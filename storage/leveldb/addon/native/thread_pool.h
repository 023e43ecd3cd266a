// The threads that all databases of a process share. Each kind of job has its own pool, so a job
// never queues behind a longer kind.

#pragma once

#include <pthread.h>

#include <algorithm>
#include <chrono>
#include <condition_variable>
#include <functional>
#include <list>
#include <map>
#include <memory>
#include <mutex>
#include <vector>

#include "disk.h"

namespace pegasus {

// Runs jobs in their order of arrival. Threads start on demand, and idle ones exit except for the
// last. Each disk may run a few jobs even while the pool is at its limit, so a hung disk cannot
// stop the others.
class ThreadPool {
 public:
  using Job = std::function<void()>;

  // A thread inherits the priority of its creator, so `starter` creates those of this pool.
  ThreadPool(const char* name, size_t reserved, ThreadPool* starter)
      : name_(name), reserved_(reserved), starter_(starter) {}

  void SetLimit(size_t threads) {
    std::lock_guard lock(mutex_);
    limit_ = threads;
  }

  void Submit(Job job, const Disk* disk = nullptr, const void* owner = nullptr) {
    std::unique_lock lock(mutex_);
    Lane& lane = lanes_[disk];
    lane.queue.push_back({std::move(job), owner, ++arrivals_});
    if (!MayRun(lane)) return;
    Admit(&lane);
    if (!idle_.empty()) {
      // The most recently used thread has the warmest caches and allocator arena.
      const std::shared_ptr<Sleeper> sleeper = std::move(idle_.back());
      idle_.pop_back();
      sleeper->is_woken = true;
      lock.unlock();
      sleeper->signal.notify_one();
    } else if (threads_ < running_) {
      threads_++;
      lock.unlock();
      if (starter_ == nullptr) StartThread();
      else starter_->Submit([this] { StartThread(); });
    }
  }

  // Removes the first waiting job of an owner. The result is empty if there is none.
  Job Withdraw(const Disk* disk, const void* owner) {
    std::lock_guard lock(mutex_);
    std::list<Entry>& queue = lanes_[disk].queue;
    for (auto entry = queue.begin(); entry != queue.end(); ++entry) {
      if (entry->owner != owner) continue;
      Job job = std::move(entry->job);
      queue.erase(entry);
      return job;
    }
    return nullptr;
  }

 private:
  struct Lane;
  struct Entry {
    Job job;
    const void* owner;
    uint64_t arrival;
    Lane* lane;
  };
  // The jobs of one disk. Invariant: they wait only while the lane may run no more.
  struct Lane {
    std::list<Entry> queue;
    size_t running = 0;
  };
  // It is shared, because it is signalled outside the lock and its thread may have exited by then.
  struct Sleeper {
    std::condition_variable signal;
    bool is_woken;
  };

  static constexpr std::chrono::seconds kIdleTimeout{10};

  bool MayRun(const Lane& lane) const { return running_ < limit_ || lane.running < reserved_; }

  void Admit(Lane* lane) {
    lane->queue.front().lane = lane;
    admitted_.splice(admitted_.end(), lane->queue, lane->queue.begin());
    lane->running++;
    running_++;
  }

  // Passes the place of a finished job on. A lane below its reserve keeps it.
  void Finish(Lane* finished) {
    finished->running--;
    running_--;
    if (finished->running < reserved_ && !finished->queue.empty()) return Admit(finished);
    Lane* oldest = nullptr;
    for (auto& [disk, lane] : lanes_) {
      if (lane.queue.empty() || !MayRun(lane)) continue;
      if (!oldest || lane.queue.front().arrival < oldest->queue.front().arrival) oldest = &lane;
    }
    if (oldest != nullptr) Admit(oldest);
  }

  void StartThread() {
    pthread_t thread;
    const auto work = [](void* pool) -> void* {
      static_cast<ThreadPool*>(pool)->Work();
      return nullptr;
    };
    if (pthread_create(&thread, nullptr, work, this) == 0) return;
    std::lock_guard lock(mutex_);
    if (--threads_ > 0) return;
    fputs("The storage engine cannot start a thread; raise the task limit\n", stderr);
    abort();
  }

  // Waits to be woken. Returns false if the thread has left the pool and must exit.
  bool Sleep(const std::shared_ptr<Sleeper>& self, std::unique_lock<std::mutex>& lock) {
    self->is_woken = false;
    idle_.push_back(self);
    // The last thread polls too: a wait without a timeout needs a newer libstdc++ than RHEL 9 has.
    while (!self->signal.wait_for(lock, kIdleTimeout, [&] { return self->is_woken; })) {
      if (idle_.size() == 1 || !admitted_.empty()) continue;
      idle_.erase(std::find(idle_.begin(), idle_.end(), self));
      threads_--;
      return false;
    }
    return true;
  }

  void Work() {
    pthread_detach(pthread_self());
    pthread_setname_np(pthread_self(), name_);
    std::unique_lock lock(mutex_);
    for (const auto self = std::make_shared<Sleeper>();;) {
      while (admitted_.empty()) {
        if (!Sleep(self, lock)) return;
      }
      Entry entry = std::move(admitted_.front());
      admitted_.pop_front();
      lock.unlock();
      entry.job();
      entry.job = nullptr;
      lock.lock();
      Finish(entry.lane);
    }
  }

  const char* const name_;
  const size_t reserved_;
  ThreadPool* const starter_;
  std::mutex mutex_;
  std::map<const Disk*, Lane> lanes_;
  // These count as running, and wait only for a thread to wake up.
  std::list<Entry> admitted_;
  std::vector<std::shared_ptr<Sleeper>> idle_;
  uint64_t arrivals_ = 0;
  size_t threads_ = 0, running_ = 0, limit_ = 1;
};

struct Pools {
  // Its thread starts when the addon is first loaded, which is before any caller lowers its priority.
  ThreadPool starter{"engine-start", 1, nullptr};
  ThreadPool reads{"engine-read", 8, &starter};
  ThreadPool writes{"engine-write", 0, &starter};
  ThreadPool flushes{"engine-flush", 2, &starter};
  ThreadPool compactions{"engine-compact", 1, &starter};
  // The compactions that a write is waiting for.
  ThreadPool urgent{"engine-urgent", 1, &starter};
};

// It is never destroyed, because its threads still run while the process exits.
inline Pools& pools = *new Pools;

}  // namespace pegasus
