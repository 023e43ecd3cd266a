// The threads that all databases of a process share. Each kind of job has its own pool, so a job
// never queues behind a longer kind.

#pragma once

#include <pthread.h>

#include <condition_variable>
#include <functional>
#include <list>
#include <mutex>
#include <vector>

namespace pegasus {

// Runs jobs in their order of arrival. Threads start on demand and never exit.
class ThreadPool {
 public:
  using Job = std::function<void()>;

  explicit ThreadPool(const char* name) : name_(name) {}

  void SetLimit(size_t threads) {
    std::lock_guard lock(mutex_);
    limit_ = threads;
  }

  void Submit(Job job, const void* owner = nullptr) {
    std::unique_lock lock(mutex_);
    queue_.push_back({std::move(job), owner});
    if (!idle_.empty()) {
      // The most recently used thread has the warmest caches and allocator arena.
      Sleeper* sleeper = idle_.back();
      idle_.pop_back();
      sleeper->is_woken = true;
      lock.unlock();
      sleeper->signal.notify_one();
    } else if (threads_ < limit_) {
      pthread_t thread;
      if (pthread_create(&thread, nullptr, Work, this) == 0) threads_++;
      if (threads_ == 0) {
        fputs("The storage engine cannot start a thread; raise the task limit\n", stderr);
        abort();
      }
    }
  }

  // Removes the first job of an owner that has not started. The result is empty if there is none.
  Job Withdraw(const void* owner) {
    std::lock_guard lock(mutex_);
    for (auto entry = queue_.begin(); entry != queue_.end(); ++entry) {
      if (entry->owner != owner) continue;
      Job job = std::move(entry->job);
      queue_.erase(entry);
      return job;
    }
    return nullptr;
  }

 private:
  struct Entry {
    Job job;
    const void* owner;
  };
  struct Sleeper {
    std::condition_variable signal;
    bool is_woken;
  };

  static void* Work(void* argument) {
    auto* pool = static_cast<ThreadPool*>(argument);
    pthread_setname_np(pthread_self(), pool->name_);
    for (Sleeper self;;) pool->Take(&self)();
  }

  Job Take(Sleeper* self) {
    std::unique_lock lock(mutex_);
    while (queue_.empty()) {
      self->is_woken = false;
      idle_.push_back(self);
      self->signal.wait(lock, [self] { return self->is_woken; });
    }
    Job job = std::move(queue_.front().job);
    queue_.pop_front();
    return job;
  }

  const char* const name_;
  std::mutex mutex_;
  std::list<Entry> queue_;
  std::vector<Sleeper*> idle_;
  size_t threads_ = 0;
  size_t limit_ = 1;
};

struct Pools {
  ThreadPool reads{"engine-read"};
  ThreadPool writes{"engine-write"};
  ThreadPool flushes{"engine-flush"};
  ThreadPool compactions{"engine-compact"};
  // The compactions that a write is waiting for.
  ThreadPool urgent{"engine-urgent"};
};

// It is never destroyed, because its threads still run while the process exits.
inline Pools& pools = *new Pools;

}  // namespace pegasus
