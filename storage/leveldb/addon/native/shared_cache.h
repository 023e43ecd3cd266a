// The caches that all databases of a process share. Unlike LevelDB's own cache, one can be resized,
// and its capacity applies to the sum of its stripes, so large entries do not exceed it.

#pragma once

#include <atomic>
#include <list>
#include <mutex>
#include <unordered_map>

#include "leveldb/cache.h"

namespace pegasus {

// A thread-safe LRU cache. An entry stays charged until its last user releases it.
class SharedCache {
 public:
  using Key = std::pair<uint64_t, uint64_t>;
  using Deleter = void (*)(const leveldb::Slice&, void* value);

  struct Entry : leveldb::Cache::Handle {
    Key key;
    void* value;
    size_t charge;
    Deleter deleter;
    std::atomic<int> references{1};
    uint64_t used_at;
    std::list<Entry*>::iterator position;
  };

  // Returns a number that no other caller gets, for the first half of keys.
  static uint64_t NewId();

  // The results of these two must be released. An entry above the capacity is not retained.
  Entry* Insert(Key key, void* value, size_t charge, Deleter deleter);
  Entry* Lookup(Key key);
  void Release(Entry* entry);
  void Erase(Key key);

  // A lower capacity takes effect with `Trim`, or gradually with insertions.
  void SetCapacity(size_t capacity) { capacity_ = capacity; }
  void Trim(size_t charge_max = SIZE_MAX);

  size_t capacity() const { return capacity_; }
  size_t usage() const { return usage_; }
  uint64_t evictions() const { return evictions_; }

 private:
  struct Hash {
    size_t operator()(const Key& key) const noexcept {
      return (key.first * 0x9e3779b97f4a7c15 + key.second) * 0xbf58476d1ce4e5b9;
    }
  };
  struct alignas(64) Stripe {
    std::mutex mutex;
    std::unordered_map<Key, Entry*, Hash> entries;
    // The least recently used entry comes first, and `oldest` is its `used_at`.
    std::list<Entry*> order;
    std::atomic<uint64_t> oldest{UINT64_MAX};

    Entry* Remove(Key key);
    void UpdateOldest();
  };

  Stripe& StripeOf(Key key) { return stripes_[Hash()(key) >> 60]; }

  Stripe stripes_[16];
  std::atomic<size_t> capacity_{0}, usage_{0};
  std::atomic<uint64_t> clock_{0}, evictions_{0};
};

struct Caches {
  // Uncompressed data blocks, in bytes.
  SharedCache blocks;
  // The index and the filter of each SST file, in bytes.
  SharedCache indexes;
  // Open SST files, each with a charge of 1.
  SharedCache descriptors;
  // The number of indexes that point reads had to load.
  std::atomic<uint64_t> index_misses{0};
};

inline Caches& caches = *new Caches;

// Only the lookups of point reads are counted as hits and misses.
inline thread_local bool is_in_point_read = false;

// Presents a shared cache to one LevelDB database.
class CacheClient : public leveldb::Cache {
 public:
  CacheClient(SharedCache* shared, std::atomic<uint64_t>* hits, std::atomic<uint64_t>* misses)
      : shared_(shared), hits_(hits), misses_(misses) {}

  Handle* Insert(const leveldb::Slice& key, void* value, size_t charge,
                 SharedCache::Deleter deleter) override;
  Handle* Lookup(const leveldb::Slice& key) override;
  void Release(Handle* handle) override { shared_->Release(EntryOf(handle)); }
  void* Value(Handle* handle) override { return EntryOf(handle)->value; }
  void Erase(const leveldb::Slice& key) override { shared_->Erase(KeyOf(key)); }
  uint64_t NewId() override { return SharedCache::NewId(); }
  size_t TotalCharge() const override { return shared_->usage(); }

 private:
  static SharedCache::Entry* EntryOf(Handle* handle) {
    return static_cast<SharedCache::Entry*>(handle);
  }
  SharedCache::Key KeyOf(const leveldb::Slice& key) const;

  SharedCache* const shared_;
  // `hits_` may be null.
  std::atomic<uint64_t>*const hits_, *const misses_;
  const uint64_t id_ = SharedCache::NewId();
};

}  // namespace pegasus
