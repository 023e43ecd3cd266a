// Bloom filters that contain the hash key of each row besides its key, so that a range within one
// hash key can skip files. docs/internals/storage.md, "Range reads".

#pragma once

#include <vector>

#include "leveldb/filter_policy.h"
#include "leveldb/slice.h"

namespace pegasus {

using leveldb::Slice;

// Returns a key's big-endian length field and its hash key, or nothing if the key is too short.
inline Slice HashKeyOf(Slice key) {
  if (key.size() < 2) return {};
  const size_t size = 2 + 256 * uint8_t(key[0]) + uint8_t(key[1]);
  return size <= key.size() ? Slice(key.data(), size) : Slice();
}

// Returns the hash key that all keys from `from` up to but excluding `to` share, if there is one.
inline Slice CommonHashKey(Slice from, Slice to) {
  const Slice hash_key = HashKeyOf(from);
  std::string end = hash_key.ToString();
  while (!end.empty() && uint8_t(end.back()) == 0xff) end.pop_back();
  if (end.empty()) return {};
  end.back()++;
  return to.compare(end) <= 0 ? hash_key : Slice();
}

// It has the name and the encoding of the published addon's filter, which can therefore use it.
class HashKeyFilter : public leveldb::FilterPolicy {
 public:
  const char* Name() const override { return bloom_->Name(); }

  bool KeyMayMatch(const Slice& key, const Slice& filter) const override {
    return bloom_->KeyMayMatch(key, filter);
  }

  void CreateFilter(const Slice* keys, int count, std::string* filter) const override {
    std::vector<Slice> members;
    members.reserve(2 * count);
    Slice previous;
    for (const Slice* key = keys; key < keys + count; key++) {
      const Slice hash_key = HashKeyOf(*key);
      if (hash_key != previous && hash_key.size() < key->size()) members.push_back(hash_key);
      members.push_back(*key);
      previous = hash_key;
    }
    bloom_->CreateFilter(members.data(), members.size(), filter);
  }

 private:
  const FilterPolicy* const bloom_ = leveldb::NewBloomFilterPolicy(10);
};

}  // namespace pegasus
