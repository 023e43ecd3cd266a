// The Node-API plumbing of one JavaScript thread: arguments, results, and promises for pool jobs.

#pragma once

#include <node_api.h>

#include <memory>
#include <optional>

#include "leveldb/status.h"
#include "thread_pool.h"

namespace pegasus {

using leveldb::Slice;
using leveldb::Status;

inline napi_value NewNumber(napi_env env, double number) {
  napi_value result = nullptr;
  napi_create_double(env, number, &result);
  return result;
}

inline napi_value NewBuffer(napi_env env, Slice bytes) {
  napi_value result = nullptr;
  void* data;
  if (napi_create_arraybuffer(env, bytes.size(), &data, &result) == napi_ok && !bytes.empty()) {
    memcpy(data, bytes.data(), bytes.size());
  }
  return result;
}

inline napi_value NewDoubles(napi_env env, const std::vector<double>& numbers) {
  return NewBuffer(env, {reinterpret_cast<const char*>(numbers.data()), 8 * numbers.size()});
}

// ../../level_errors.ts classifies these codes.
inline const char* CodeOf(const Status& status) {
  if (status.IsCorruption() || status.IsInvalidArgument()) return "CORRUPTION";
  switch (status.error_number) {
    case EAGAIN: return "LOCKED";
    case ENOSPC: case EDQUOT: return "ENOSPC";
    case EMFILE: case ENFILE: return "EMFILE";
    case EACCES: case EPERM: case EROFS: return "EACCES";
    case ENOENT: return "ENOENT";
    default: return "EIO";
  }
}

// The property `unreadableFile` is the number of the SST file whose read has failed, or 0.
inline napi_value NewError(napi_env env, const Status& status) {
  const std::string text = status.ToString();
  napi_value code = nullptr, message = nullptr, error = nullptr;
  napi_create_string_utf8(env, CodeOf(status), NAPI_AUTO_LENGTH, &code);
  napi_create_string_utf8(env, text.data(), text.size(), &message);
  napi_create_error(env, code, message, &error);
  napi_set_named_property(env, error, "unreadableFile", NewNumber(env, status.unreadable_file));
  return error;
}

// The arguments of a call. One of a wrong type is a bug in the caller, and fails an assertion.
class Arguments {
 public:
  Arguments(napi_env env, napi_callback_info info) : env(env) {
    size_t count = std::size(values_);
    napi_get_cb_info(env, info, &count, values_, nullptr, &data);
  }

  uint64_t Number(int index) const {
    double number = 0;
    Check(napi_get_value_double(env, values_[index], &number));
    assert(number >= 0 && number < 0x1p63);
    return number;
  }

  bool Flag(int index) const {
    bool flag = false;
    Check(napi_get_value_bool(env, values_[index], &flag));
    return flag;
  }

  // The result is valid only during the call.
  Slice Bytes(int index) const { return BytesOf(values_[index]); }
  std::string Copy(int index) const { return Bytes(index).ToString(); }

  std::optional<std::string> OptionalCopy(int index) const {
    napi_valuetype type = napi_undefined;
    Check(napi_typeof(env, values_[index], &type));
    return type == napi_undefined ? std::nullopt : std::optional(Copy(index));
  }

  std::vector<Slice> List(int index) const {
    uint32_t length = 0;
    Check(napi_get_array_length(env, values_[index], &length));
    std::vector<Slice> list(length);
    for (uint32_t i = 0; i < length; i++) {
      napi_value element = nullptr;
      Check(napi_get_element(env, values_[index], i, &element));
      list[i] = BytesOf(element);
    }
    return list;
  }

  const napi_env env;
  void* data;

 private:
  static void Check(napi_status status) { assert(status == napi_ok); }

  Slice BytesOf(napi_value array) const {
    size_t length = 0;
    void* bytes = nullptr;
    Check(napi_get_typedarray_info(env, array, nullptr, &length, &bytes, nullptr, nullptr));
    return length == 0 ? Slice() : Slice(static_cast<char*>(bytes), length);
  }

  napi_value values_[9];
};

// What a job produces. JavaScript receives an array of buffers, with a hole for each absent one.
using Results = std::vector<std::optional<std::string>>;

inline napi_value NewArray(napi_env env, const Results& results) {
  napi_value array = nullptr;
  napi_create_array_with_length(env, results.size(), &array);
  for (size_t i = 0; i < results.size(); i++) {
    if (results[i]) napi_set_element(env, array, i, NewBuffer(env, *results[i]));
  }
  return array;
}

// Settles promises on a JavaScript thread, whose event loop stays alive while a job is pending.
class Promises {
 public:
  using Work = std::function<Status(Results*)>;

  explicit Promises(napi_env env) {
    napi_value name;
    napi_create_string_utf8(env, "engine", NAPI_AUTO_LENGTH, &name);
    const auto finalize = [](napi_env, void* self, void*) { static_cast<Promises*>(self)->Stop(); };
    napi_create_threadsafe_function(env, nullptr, nullptr, name, 0, 1, this, finalize, this, Settle,
                                    &wake_);
    napi_unref_threadsafe_function(env, wake_);
  }

  napi_value Run(napi_env env, ThreadPool& pool, Work work, const Disk* disk, const void* owner) {
    napi_deferred deferred = nullptr;
    napi_value promise = nullptr;
    napi_create_promise(env, &deferred, &promise);
    if (pending_++ == 0) napi_ref_threadsafe_function(env, wake_);
    auto job = [this, deferred, work = std::move(work)]() mutable {
      Outcome outcome{deferred};
      outcome.status = work(&outcome.results);
      // When the promise settles, the job must hold no database or snapshot.
      work = nullptr;
      Post(std::move(outcome));
    };
    pool.Submit(std::move(job), disk, owner);
    return promise;
  }

  // The thread is exiting, so the outcomes of running jobs are dropped. Until its next wakeup, Deno
  // keeps a reference to the thread's event loop, which would leak two file descriptors.
  void Exit() {
    Wake();
    Stop();
  }

 private:
  struct Outcome {
    napi_deferred deferred;
    Status status;
    Results results;
  };

  void Post(Outcome outcome) {
    {
      std::lock_guard lock(outcomes_mutex_);
      outcomes_.push_back(std::move(outcome));
      if (outcomes_.size() > 1) return;
    }
    Wake();
  }

  void Wake() {
    std::lock_guard lock(wake_mutex_);
    if (!is_stopped_) napi_call_threadsafe_function(wake_, nullptr, napi_tsfn_nonblocking);
  }

  void Stop() {
    std::lock_guard lock(wake_mutex_);
    is_stopped_ = true;
  }

  static void Settle(napi_env env, napi_value, void* context, void*) {
    if (env == nullptr) return;
    auto* self = static_cast<Promises*>(context);
    std::vector<Outcome> outcomes;
    {
      std::lock_guard lock(self->outcomes_mutex_);
      outcomes.swap(self->outcomes_);
    }
    for (const auto& [deferred, status, results] : outcomes) {
      if (status.ok()) napi_resolve_deferred(env, deferred, NewArray(env, results));
      else napi_reject_deferred(env, deferred, NewError(env, status));
      if (--self->pending_ == 0) napi_unref_threadsafe_function(env, self->wake_);
    }
  }

  napi_threadsafe_function wake_;
  size_t pending_ = 0;
  std::mutex outcomes_mutex_, wake_mutex_;
  std::vector<Outcome> outcomes_;
  bool is_stopped_ = false;
};

}  // namespace pegasus
