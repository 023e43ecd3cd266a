// Implements the shared caches. No deleter runs under a lock, because closing a file can be slow.

#include "shared_cache.h"

#include "util/coding.h"

namespace pegasus {

// The memory of an entry, its list and map nodes, and the allocator's headers.
constexpr size_t kEntryBytes = 224;

uint64_t SharedCache::NewId() {
  static std::atomic<uint64_t> last{0};
  return ++last;
}

void SharedCache::Stripe::UpdateOldest() {
  oldest.store(order.empty() ? UINT64_MAX : order.front()->used_at, std::memory_order_relaxed);
}

SharedCache::Entry* SharedCache::Stripe::Remove(Key key) {
  auto found = entries.find(key);
  if (found == entries.end()) return nullptr;
  Entry* entry = found->second;
  entries.erase(found);
  order.erase(entry->position);
  UpdateOldest();
  return entry;
}

SharedCache::Entry* SharedCache::Insert(Key key, void* value, size_t charge, Deleter deleter) {
  auto* entry = new Entry{{}, key, value, charge, deleter};
  usage_ += charge;
  if (charge > capacity_) {
    evictions_++;
    return entry;
  }
  Trim(2 * charge);
  Stripe& stripe = StripeOf(key);
  std::unique_lock lock(stripe.mutex);
  Entry* replaced = stripe.Remove(key);
  entry->references++;
  entry->used_at = ++clock_;
  entry->position = stripe.order.insert(stripe.order.end(), entry);
  stripe.entries.emplace(key, entry);
  stripe.UpdateOldest();
  lock.unlock();
  Release(replaced);
  return entry;
}

SharedCache::Entry* SharedCache::Lookup(Key key) {
  Stripe& stripe = StripeOf(key);
  std::lock_guard lock(stripe.mutex);
  auto found = stripe.entries.find(key);
  if (found == stripe.entries.end()) return nullptr;
  Entry* entry = found->second;
  entry->references++;
  entry->used_at = clock_;
  stripe.order.splice(stripe.order.end(), stripe.order, entry->position);
  stripe.UpdateOldest();
  return entry;
}

void SharedCache::Release(Entry* entry) {
  if (entry == nullptr || --entry->references > 0) return;
  usage_ -= entry->charge;
  entry->deleter({}, entry->value);
  delete entry;
}

void SharedCache::Erase(Key key) {
  Stripe& stripe = StripeOf(key);
  std::unique_lock lock(stripe.mutex);
  Entry* entry = stripe.Remove(key);
  lock.unlock();
  Release(entry);
}

void SharedCache::Trim(size_t charge_max) {
  for (size_t evicted = 0; evicted < charge_max && usage_ > capacity_; evictions_++) {
    Stripe* oldest = stripes_;
    for (Stripe& stripe : stripes_) {
      if (stripe.oldest < oldest->oldest) oldest = &stripe;
    }
    std::unique_lock lock(oldest->mutex);
    if (oldest->order.empty()) return;
    Entry* entry = oldest->Remove(oldest->order.front()->key);
    lock.unlock();
    evicted += entry->charge;
    Release(entry);
  }
}

// LevelDB's key is a file number for an index, and an ID from `NewId` with an offset for a block.
SharedCache::Key CacheClient::KeyOf(const leveldb::Slice& key) const {
  assert(key.size() == 8 || key.size() == 16);
  return {key.size() == 8 ? id_ : leveldb::DecodeFixed64(key.data()),
          leveldb::DecodeFixed64(key.data() + key.size() - 8)};
}

CacheClient::Handle* CacheClient::Insert(const leveldb::Slice& key, void* value, size_t charge,
                                         SharedCache::Deleter deleter) {
  return shared_->Insert(KeyOf(key), value, charge + kEntryBytes, deleter);
}

CacheClient::Handle* CacheClient::Lookup(const leveldb::Slice& key) {
  Handle* handle = shared_->Lookup(KeyOf(key));
  std::atomic<uint64_t>* counter = handle != nullptr ? hits_ : misses_;
  if (counter != nullptr && is_in_point_read) ++*counter;
  return handle;
}

}  // namespace pegasus
