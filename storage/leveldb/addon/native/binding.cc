// The functions of the addon, which ../built/binding.ts declares and documents. JavaScript refers to
// databases and snapshots by number, so their memory never depends on the garbage collector.

#include <sys/resource.h>

#include <array>

#include "js_thread.h"
#include "reader.h"
#include "row_skipper.h"
#include "util/crc32c.h"

namespace pegasus {
namespace {

// A thread's contribution to the caches of blocks, indexes and descriptors.
using Share = std::array<size_t, 3>;

// The state of one JavaScript thread. It is never freed, because a job may outlast the thread.
struct Context {
  Promises promises;
  std::unordered_map<uint64_t, std::shared_ptr<Database>> databases;
  std::unordered_map<uint64_t, std::shared_ptr<Reader>> readers;
  Share share{};
  // Reused for the pages that are read on this thread.
  Page page;
};

std::atomic<size_t> descriptors_max{0};

void Contribute(Context* context, const Share& share) {
  static std::mutex mutex;
  static Share total{};
  std::lock_guard lock(mutex);
  for (size_t i = 0; i < share.size(); i++) total[i] += share[i] - context->share[i];
  context->share = share;
  caches.blocks.SetCapacity(total[0]);
  caches.indexes.SetCapacity(total[1]);
  caches.descriptors.SetCapacity(std::min<size_t>(total[2], descriptors_max));
  for (SharedCache* cache : {&caches.blocks, &caches.indexes, &caches.descriptors}) {
    if (cache->usage() > cache->capacity()) pools.reads.Submit([cache] { cache->Trim(); });
  }
}

// The first argument is the number of a database or a snapshot.
struct Call : Arguments {
  using Arguments::Arguments;

  Context& context() const { return *static_cast<Context*>(data); }
  std::shared_ptr<Database>& database() const { return context().databases.at(Number(0)); }
  std::shared_ptr<Reader>& reader() const { return context().readers.at(Number(0)); }
  FileRange range() const { return {Copy(1), Copy(2), Number(3)}; }

  PageRequest page() const {
    assert(Number(5) > 0 && Number(6) > 0);
    return {{Copy(1), OptionalCopy(2)}, Flag(3), Flag(4), Number(5), Number(6)};
  }

  napi_value Run(ThreadPool& pool, const Database* db, Promises::Work work) const {
    return context().promises.Run(env, pool, std::move(work), db->disk(), db);
  }

  napi_value Run(ThreadPool& pool, Promises::Work work) const {
    return Run(pool, database().get(), std::move(work));
  }

  napi_value RunCompaction(Promises::Work work) const {
    database()->is_interrupted = false;
    return Run(pools.compactions, std::move(work));
  }
};

napi_value Configure(const Call& call) {
  pools.starter.Submit([] {});
  pools.reads.SetLimit(call.Number(0));
  pools.writes.SetLimit(call.Number(1));
  pools.flushes.SetLimit(call.Number(2));
  pools.compactions.SetLimit(call.Number(3));
  pools.urgent.SetLimit(call.Number(3));
  descriptors_max = call.Number(4);
  return nullptr;
}

napi_value DescriptorLimit(const Call& call) {
  rlimit limit;
  getrlimit(RLIMIT_NOFILE, &limit);
  return NewNumber(call.env, limit.rlim_cur);
}

napi_value SetShare(const Call& call) {
  Contribute(&call.context(), {call.Number(0), call.Number(1), call.Number(2)});
  return nullptr;
}

napi_value MeasureCaches(const Call& call) {
  const uint64_t numbers[] = {caches.blocks.usage(), caches.indexes.usage(),
                              caches.descriptors.usage(), caches.index_misses,
                              caches.indexes.evictions()};
  return NewDoubles(call.env, {std::begin(numbers), std::end(numbers)});
}

napi_value MeasureDisk(const Call& call) {
  Disk* disk = Disk::Named(call.Copy(0));
  return NewDoubles(call.env, {double(disk->OldestRead()), double(disk->syncs)});
}

napi_value Open(const Call& call) {
  auto db = std::make_shared<Database>(Disk::Named(call.Copy(2)));
  call.context().databases[call.Number(0)] = db;
  const OpenOptions options{call.Number(3), call.Flag(4), call.Flag(5)};
  return call.Run(pools.reads, [db, options, directory = call.Copy(1)](Results*) {
    return db->Open(directory, options);
  });
}

napi_value Close(const Call& call) {
  std::shared_ptr<Database> db = std::move(call.database());
  call.context().databases.erase(call.Number(0));
  assert(db.use_count() == 1);
  const Database* closing = db.get();
  return call.Run(pools.reads, closing, [db = std::move(db)](Results*) mutable {
    db.reset();
    return Status::OK();
  });
}

napi_value Lookup(const Call& call, Database& db, const Database::Snapshot& snapshot) {
  struct Sink : leveldb::ValueSink {
    napi_env env;
    napi_value value = nullptr;
    void assign(const char* bytes, size_t size) override { value = NewBuffer(env, {bytes, size}); }
  } sink;
  sink.env = call.env;
  const Status status = db.Get(snapshot, call.Bytes(1), &sink);
  if (status.ok()) return sink.value;
  if (!status.IsNotFound()) napi_throw(call.env, NewError(call.env, status));
  return nullptr;
}

napi_value Get(const Call& call) {
  Database& db = *call.database();
  return Lookup(call, db, db.Now());
}

napi_value GetAt(const Call& call) {
  const Reader& reader = *call.reader();
  return Lookup(call, *reader.database, reader.snapshot);
}

napi_value GetMany(const Call& call) {
  std::vector<std::string> keys;
  for (Slice key : call.List(1)) keys.push_back(key.ToString());
  return call.Run(pools.reads, [db = call.database(), keys = std::move(keys)](Results* values) {
    const Database::Snapshot now = db->Now();
    for (const std::string& key : keys) {
      leveldb::StringValueSink sink(&values->emplace_back().emplace());
      const Status status = db->Get(now, key, &sink);
      if (status.IsNotFound()) values->back().reset();
      else if (!status.ok()) return status;
    }
    return Status::OK();
  });
}

napi_value Snapshot(const Call& call) {
  call.context().readers[call.Number(1)] = std::make_shared<Reader>(call.database());
  return nullptr;
}

napi_value Release(const Call& call) {
  call.context().readers.erase(call.Number(0));
  return nullptr;
}

napi_value ReadPage(const Call& call) {
  auto work = [reader = call.reader(), request = call.page(), restarts = call.Flag(7)](Results* to) {
    Page page;
    const Status status = reader->Read(request, restarts, &page);
    to->push_back(std::move(page.keys));
    to->push_back(std::move(page.values));
    return status;
  };
  return call.Run(pools.reads, call.reader()->database.get(), std::move(work));
}

// The entries that a short page may pass on the event loop and in a thread. One takes about 0.1 µs.
constexpr size_t kInlineSteps = 512, kShortSteps = 4096;

napi_value ReadShortPage(const Call& call) {
  const PageRequest request = call.page();
  const size_t bytes = call.Number(7), row_bytes = call.Number(8);
  Page& cached = call.context().page;
  cached.keys.assign(1, 0);
  cached.values.clear();
  if (call.reader()->ReadShort(request, {bytes, row_bytes, kInlineSteps, 0}, &cached).ok()) {
    return cached.keys.size() == 1 ? nullptr : NewBuffer(call.env, cached.Join());
  }
  const PageLimits limits{bytes, row_bytes, kShortSteps, bytes};
  auto work = [reader = call.reader(), request, limits](Results* results) {
    Page page;
    const Status status = reader->ReadShort(request, limits, &page);
    if (status.ok()) results->push_back(std::move(page.Join()));
    return status.IsNotSupportedError() ? Status::OK() : status;
  };
  return call.Run(pools.reads, call.reader()->database.get(), std::move(work));
}

napi_value SkipRows(const Call& call) {
  const RowSkipper skipper{call.Number(2), call.Number(3), call.Number(4), call.Number(5),
                           call.Number(6)};
  return call.Run(pools.reads, [db = call.database(), from = call.Copy(1), skipper](Results* to) {
    double counted = 0;
    std::optional<std::string> next;
    const Status status = skipper.Run(db.get(), from, &counted, &next);
    to->push_back(std::string(reinterpret_cast<const char*>(&counted), sizeof counted));
    to->push_back(std::move(next));
    return status;
  });
}

napi_value Describe(const Call& call) {
  return NewBuffer(call.env, call.reader()->database->Describe(call.reader()->snapshot));
}

napi_value FileNumbers(const Call& call) {
  return NewDoubles(call.env, call.database()->FileNumbers());
}

napi_value Property(const Call& call) {
  std::string text;
  call.database()->GetProperty(call.Bytes(1), &text);
  return NewBuffer(call.env, text);
}

napi_value Measure(const Call& call) {
  const Statistics statistics = call.database()->Measure();
  const Slice target = call.Bytes(1);
  assert(target.size() == sizeof statistics);
  memcpy(const_cast<char*>(target.data()), &statistics, sizeof statistics);
  return nullptr;
}

napi_value ApproximateSize(const Call& call) {
  auto work = [db = call.database(), start = call.Copy(1), end = call.Copy(2)](Results* results) {
    const double bytes = db->ApproximateSize(start, end);
    results->push_back(std::string(reinterpret_cast<const char*>(&bytes), sizeof bytes));
    return Status::OK();
  };
  return call.Run(pools.reads, std::move(work));
}

napi_value Write(const Call& call) {
  const std::vector<Slice> runs = call.List(1);
  size_t bytes = 0;
  for (Slice run : runs) bytes += run.size();
  std::string batch;
  batch.reserve(bytes);
  for (Slice run : runs) batch.append(run.data(), run.size());
  auto work = [db = call.database(), batch = std::move(batch), checksums = call.Flag(2)](Results*) {
    db->Write(batch, checksums);
    return Status::OK();
  };
  return call.Run(pools.writes, std::move(work));
}

napi_value Freeze(const Call& call) {
  call.database()->Freeze();
  return nullptr;
}

napi_value Flush(const Call& call) {
  return call.Run(pools.flushes, [db = call.database()](Results*) { return db->Flush(); });
}

napi_value Compact(const Call& call) {
  return call.RunCompaction([db = call.database()](Results*) { return db->Compact(); });
}

napi_value CompactRange(const Call& call) {
  return call.RunCompaction([db = call.database(), range = call.range(), level = call.Number(4),
                             is_in_place = call.Flag(5)](Results* results) {
    return db->CompactRange(range, level, is_in_place, &results->emplace_back());
  });
}

napi_value Expedite(const Call& call) {
  const Database* db = call.database().get();
  ThreadPool::Job job = pools.compactions.Withdraw(db->disk(), db);
  if (job) pools.urgent.Submit(std::move(job), db->disk(), db);
  return nullptr;
}

napi_value Interrupt(const Call& call) {
  Database* db = call.database().get();
  db->is_interrupted = true;
  // A queued compaction now has nothing to do, and must not wait for those of other databases.
  ThreadPool::Job job = pools.compactions.Withdraw(db->disk(), db);
  if (!job) job = pools.urgent.Withdraw(db->disk(), db);
  if (job) job();
  return nullptr;
}

napi_value Survey(const Call& call) {
  return NewDoubles(call.env, call.database()->Survey(call.range()));
}

napi_value RenewManifest(const Call& call) {
  return call.Run(pools.flushes, [db = call.database()](Results*) { return db->RenewManifest(); });
}

napi_value DeleteObsoleteFiles(const Call& call) {
  return call.Run(pools.reads, [db = call.database()](Results*) {
    db->DeleteObsoleteFiles();
    return Status::OK();
  });
}

template <napi_value function(const Call&)>
napi_value Entry(napi_env env, napi_callback_info info) {
  return function(Call(env, info));
}

constexpr std::pair<const char*, napi_callback> kFunctions[] = {
    {"configure", Entry<Configure>},
    {"descriptorLimit", Entry<DescriptorLimit>},
    {"setShare", Entry<SetShare>},
    {"measureCaches", Entry<MeasureCaches>},
    {"measureDisk", Entry<MeasureDisk>},
    {"open", Entry<Open>},
    {"close", Entry<Close>},
    {"get", Entry<Get>},
    {"getAt", Entry<GetAt>},
    {"getMany", Entry<GetMany>},
    {"snapshot", Entry<Snapshot>},
    {"release", Entry<Release>},
    {"readPage", Entry<ReadPage>},
    {"readShortPage", Entry<ReadShortPage>},
    {"skipRows", Entry<SkipRows>},
    {"describe", Entry<Describe>},
    {"fileNumbers", Entry<FileNumbers>},
    {"property", Entry<Property>},
    {"measure", Entry<Measure>},
    {"approximateSize", Entry<ApproximateSize>},
    {"write", Entry<Write>},
    {"freeze", Entry<Freeze>},
    {"flush", Entry<Flush>},
    {"compact", Entry<Compact>},
    {"compactRange", Entry<CompactRange>},
    {"expedite", Entry<Expedite>},
    {"interrupt", Entry<Interrupt>},
    {"survey", Entry<Survey>},
    {"renewManifest", Entry<RenewManifest>},
    {"deleteObsoleteFiles", Entry<DeleteObsoleteFiles>},
};

void OnThreadExit(void* argument) {
  auto* context = static_cast<Context*>(argument);
  context->promises.Exit();
  for (auto& [number, db] : context->databases) db->is_interrupted = true;
  context->readers.clear();
  context->databases.clear();
  Contribute(context, {});
}

}  // namespace
}  // namespace pegasus

// ../../file_checksum.ts calls this through FFI.
extern "C" [[gnu::visibility("default")]] uint32_t pegasus_crc32c(const char* bytes, uint32_t size) {
  return leveldb::crc32c::Value(bytes, size);
}

NAPI_MODULE_INIT() {
  auto* context = new pegasus::Context{pegasus::Promises(env)};
  napi_add_env_cleanup_hook(env, pegasus::OnThreadExit, context);
  for (const auto& [name, callback] : pegasus::kFunctions) {
    napi_value function;
    napi_create_function(env, name, NAPI_AUTO_LENGTH, callback, context, &function);
    napi_set_named_property(env, exports, name, function);
  }
  return exports;
}
