#pragma once

#include <cstddef>
#include <cstdint>

/// Spans one read of a table file, and notifies the thread's observer if the read is likely to wait for the disk.
/// It does nothing on a thread without an observer.
class DiskWait {
   public:
    explicit DiskWait(size_t bytes);
    ~DiskWait();
    DiskWait(const DiskWait &) = delete;
    DiskWait &operator=(const DiskWait &) = delete;

   private:
    bool is_announced_ = false;
    /// 0 for a read that is not timed.
    int64_t start_ = 0;
};
