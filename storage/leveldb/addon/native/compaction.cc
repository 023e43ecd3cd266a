// Runs one compaction of a database. LevelDB selects the input files. Its own merge is not used,
// because that cannot be interrupted or run beside a flush.

#include <algorithm>
#include <utility>

#include "database.h"
#include "db/filename.h"
#include "db/table_cache.h"
#include "leveldb/table_builder.h"
#include "util/mutexlock.h"

namespace pegasus {

using namespace leveldb;

// The SST files that a compaction writes.
class Database::Output {
 public:
  explicit Output(Database* owner) : owner_(owner), db_(owner->db_.get()) {}
  ~Output() {
    if (builder_ != nullptr) builder_->Abandon();
  }

  uint64_t open_bytes() const { return builder_ == nullptr ? 0 : builder_->FileSize(); }

  Status Add(Slice key, Slice value) {
    if (builder_ == nullptr) {
      FileMetaData& next = files.emplace_back();
      next.number = owner_->NewFileNumber();
      next.smallest.DecodeFrom(key);
      WritableFile* file;
      Status status = db_->env_->NewWritableFile(TableFileName(db_->dbname_, next.number), &file);
      if (!status.ok()) return status;
      file_.reset(file);
      builder_ = std::make_unique<TableBuilder>(db_->options_, file);
    }
    files.back().largest.DecodeFrom(key);
    builder_->Add(key, value);
    return builder_->status();
  }

  // Syncs the open file, if there is one, and loads its index.
  Status EndFile() {
    if (builder_ == nullptr) return Status::OK();
    FileMetaData& last = files.back();
    Status status = builder_->Finish();
    last.file_size = builder_->FileSize();
    owner_->written_bytes_ += last.file_size;
    builder_.reset();
    if (status.ok()) status = file_->Sync();
    file_.reset();
    if (!status.ok()) return status;
    const std::unique_ptr<Iterator> rows(
        db_->table_cache_->NewIterator({}, last.number, last.file_size));
    return rows->status();
  }

  std::vector<FileMetaData> files;

 private:
  Database* const owner_;
  DBImpl* const db_;
  std::unique_ptr<WritableFile> file_;
  std::unique_ptr<TableBuilder> builder_;
};

// Keeps the newest version of each row, and a tombstone only if a deeper level may have its row.
Status Database::Merge(Compaction* compaction, Output* output) {
  const std::unique_ptr<Iterator> rows(db_->versions_->MakeInputIterator(compaction));
  std::string previous;
  bool is_first = true;
  Status status;
  for (rows->SeekToFirst(); status.ok() && rows->Valid(); rows->Next()) {
    if (is_interrupted) return status;
    ParsedInternalKey key;
    if (!ParseInternalKey(rows->key(), &key)) return Status::Corruption("malformed key");
    const int order = is_first ? 1 : key.user_key.compare(previous);
    if (order < 0) return Status::Corruption("keys out of order");
    if (order == 0) continue;
    is_first = false;
    previous.assign(key.user_key.data(), key.user_key.size());
    const uint64_t bytes = output->open_bytes();
    const bool is_boundary = compaction->ShouldStopBefore(rows->key(), bytes);
    if (is_boundary || bytes >= compaction->MaxOutputFileSize()) status = output->EndFile();
    if (key.type == kTypeDeletion && compaction->IsBaseLevelForKey(key.user_key)) continue;
    if (status.ok()) status = output->Add(rows->key(), rows->value());
  }
  if (status.ok()) status = rows->status();
  return status.ok() ? output->EndFile() : status;
}

template <typename Pick>
Status Database::RunCompaction(bool may_move, Pick pick) {
  if (is_interrupted) return Status::OK();
  const Step step(&is_compacting_);
  Compaction* compaction;
  {
    // A flush that has chosen its level commits first.
    std::lock_guard manifest(manifest_mutex_);
    MutexLock lock(&db_->mutex_);
    compaction = pick();
  }
  if (compaction == nullptr) return Status::OK();
  const bool is_move = may_move && compaction->IsTrivialMove();
  Output output(this);
  Status status = is_move ? Status::OK() : Merge(compaction, &output);
  const bool is_merged = status.ok() && !is_interrupted;
  if (is_merged) {
    VersionEdit* edit = compaction->edit();
    const auto add = [&](const FileMetaData& f) {
      edit->AddFile(compaction->level() + 1, f.number, f.file_size, f.smallest, f.largest);
    };
    compaction->AddInputDeletions(edit);
    if (is_move) add(*compaction->input(0, 0));
    for (const FileMetaData& file : output.files) add(file);
    std::lock_guard manifest(manifest_mutex_);
    status = Commit(edit, false);
  }
  for (const FileMetaData& file : output.files) {
    // After a failed commit, the manifest may list either the input or the output, so both stay.
    if (!is_merged) DeleteTable(file.number);
    else if (!status.ok()) db_->table_cache_->Evict(file.number);
  }
  {
    MutexLock lock(&db_->mutex_);
    if (is_merged && status.ok() && !is_move) {
      for (const Files& level : compaction->inputs_) {
        for (const FileMetaData* file : level) {
          obsolete_.insert(file->number);
          merge_input_ += file->file_size;
        }
      }
      for (const FileMetaData& file : output.files) merge_output_ += file.file_size;
    }
    delete compaction;
  }
  DeleteObsoleteFiles();
  return status;
}

// Returns the index of the file that overlaps the fewest bytes below it, relative to its size.
static size_t CheapestFile(const std::vector<FileMetaData*>& files,
                           const std::vector<FileMetaData*>& below) {
  const auto precedes = [](const FileMetaData* a, const FileMetaData* b) {
    return a->largest.user_key().compare(b->smallest.user_key()) < 0;
  };
  std::vector<double> costs;
  auto first = below.begin();
  for (const FileMetaData* file : files) {
    while (first != below.end() && precedes(*first, file)) ++first;
    double bytes = 0;
    for (auto other = first; other != below.end() && !precedes(file, *other); ++other) {
      bytes += (*other)->file_size;
    }
    costs.push_back(bytes / file->file_size);
  }
  return std::min_element(costs.begin(), costs.end()) - costs.begin();
}

static size_t OldestFile(const std::vector<FileMetaData*>& files) {
  const auto is_older = [](FileMetaData* a, FileMetaData* b) { return a->number < b->number; };
  return std::min_element(files.begin(), files.end(), is_older) - files.begin();
}

// A small file above large ones is never the cheapest, although it may make all of their rows
// obsolete. The oldest file therefore gets this share of all written bytes, and what it frees.
constexpr double kAgeShare = 1.0 / 20;
// The credit is at most the size of this many files, so that it is not spent in a burst.
constexpr double kAgeCreditFiles = 8;

Status Database::Compact() {
  const double file_bytes = db_->options_.max_file_size, written = written_bytes_;
  age_credit_ += kAgeShare * (written - std::exchange(credited_bytes_, written));
  age_credit_ = std::min(age_credit_, kAgeCreditFiles * file_bytes);
  merge_input_ = merge_output_ = 0;
  bool is_by_age = false;
  const Status status = RunCompaction(true, [&] {
    const Version* version = db_->versions_->current();
    const int level = version->compaction_level_;
    // LevelDB takes the file after its pointer. In key order, 60 MB of random writes after a
    // sequential load rewrote 3 GB, because small files each overlapped ten large ones.
    if (level > 0 && version->compaction_score_ >= 1) {
      const Files& files = version->files_[level];
      is_by_age = age_credit_ >= file_bytes;
      const size_t index =
          is_by_age ? OldestFile(files) : CheapestFile(files, version->files_[level + 1]);
      db_->versions_->compact_pointer_[level] =
          index == 0 ? "" : files[index - 1]->largest.Encode().ToString();
    }
    return db_->versions_->PickCompaction();
  });
  if (is_by_age) age_credit_ += (merge_input_ - merge_output_) - merge_output_;
  return status;
}

Database::Files Database::FilesIn(Version* version, int level, const FileRange& range) {
  const InternalKey start(range.start, 0, kTypeValue), end(range.end, 0, kTypeValue);
  Files files;
  version->GetOverlappingInputs(level, &start, &end, &files);
  return files;
}

Status Database::CompactRange(const FileRange& range, int level, bool is_in_place,
                              std::optional<std::string>* last_key) {
  const int output_level = is_in_place ? level : level + 1;
  assert(output_level > 0 && output_level < kLevels);
  return RunCompaction(false, [&]() -> Compaction* {
    if (!is_in_place) {
      const InternalKey start(range.start, 0, kTypeValue), end(range.end, 0, kTypeValue);
      Compaction* merge = db_->versions_->CompactRange(level, &start, &end);
      if (merge != nullptr) *last_key = merge->inputs_[0].back()->largest.user_key().ToString();
      return merge;
    }
    Version* version = db_->versions_->current();
    for (const FileMetaData* file : FilesIn(version, level, range)) {
      if (file->number >= range.first_new_file) continue;
      auto* rewrite = new Compaction(&db_->options_, level - 1);
      rewrite->input_version_ = version;
      version->Ref();
      version->GetOverlappingInputs(level, &file->smallest, &file->largest, &rewrite->inputs_[1]);
      *last_key = rewrite->inputs_[1].back()->largest.user_key().ToString();
      return rewrite;
    }
    return nullptr;
  });
}

std::vector<double> Database::Survey(const FileRange& range) {
  const Snapshot now = Now();
  double deepest = 0, old_bytes = 0;
  for (int level = 0; level < kLevels; level++) {
    for (const FileMetaData* file : FilesIn(now.sources->version.get(), level, range)) {
      deepest = level;
      if (file->number < range.first_new_file) old_bytes += file->file_size;
    }
  }
  return {deepest, old_bytes};
}

}  // namespace pegasus
