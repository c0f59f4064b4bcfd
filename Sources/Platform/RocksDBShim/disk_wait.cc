#include "disk_wait.h"

#include "rocksdb_shim.h"

#include <algorithm>
#include <atomic>
#include <chrono>

namespace {

/// The page cache is faster than this, and waking another thread costs a good part of it.
constexpr int64_t slow_nanoseconds = 80000;
/// With these two, a single preempted read does not make the disk look slow.
constexpr int64_t sample_nanoseconds_max = 1000000;
constexpr int64_t samples_averaged = 32;
/// A larger read takes long even from the page cache.
constexpr size_t timed_bytes_max = 128 << 10;

/// A moving average. Concurrent updates may lose a sample.
std::atomic<int64_t> usual_nanoseconds{slow_nanoseconds};

struct Observer {
    void (*notify)(void *, bool);
    void *context;
    uint64_t waited_nanoseconds;
};
thread_local Observer observer;

int64_t now() {
    return std::chrono::nanoseconds(std::chrono::steady_clock::now().time_since_epoch()).count();
}

}  // namespace

DiskWait::DiskWait(size_t bytes) {
    if (!observer.notify) return;
    is_announced_ = usual_nanoseconds.load(std::memory_order_relaxed) >= slow_nanoseconds;
    if (is_announced_) observer.notify(observer.context, true);
    if (bytes <= timed_bytes_max) start_ = now();
}

DiskWait::~DiskWait() {
    if (start_ != 0) {
        int64_t took = now() - start_;
        int64_t usual = usual_nanoseconds.load(std::memory_order_relaxed);
        usual += (std::min(took, sample_nanoseconds_max) - usual) / samples_averaged;
        usual_nanoseconds.store(usual, std::memory_order_relaxed);
        if (is_announced_) observer.waited_nanoseconds += static_cast<uint64_t>(took);
    }
    if (is_announced_) observer.notify(observer.context, false);
}

void spine_observe_disk_waits(void (*notify)(void *, bool), void *context) {
    observer.notify = notify;
    observer.context = context;
}

uint64_t spine_disk_wait_nanoseconds(void) { return observer.waited_nanoseconds; }
