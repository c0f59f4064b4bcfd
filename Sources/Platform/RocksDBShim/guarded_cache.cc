#include "guarded_cache.h"

#include "scan_guard.h"

#include <rocksdb/version.h>
#if ROCKSDB_MAJOR > 7
#include <rocksdb/advanced_cache.h>
#endif

#include <string>
#include <utility>

using rocksdb::Cache;
using rocksdb::Slice;

namespace {

#if ROCKSDB_MAJOR == 7 && ROCKSDB_MINOR == 8

/// The overloads for a secondary cache are inherited: they call the ones here.
class GuardedCache final : public Cache {
   public:
    explicit GuardedCache(std::shared_ptr<Cache> cache) : cache_(std::move(cache)) {}

    using Cache::Insert;
    using Cache::Lookup;
    using Cache::Release;

    Handle *Lookup(const Slice &key, rocksdb::Statistics *statistics) override {
        Handle *handle = cache_->Lookup(key, statistics);
        if (!handle && ScanGuard::active()) ScanGuard::active()->block_missed();
        return handle;
    }

    rocksdb::Status Insert(
        const Slice &key, void *value, size_t charge, DeleterFn deleter, Handle **handle,
        Priority priority) override {
        if (!is_reading_thread) priority = Priority::LOW;
        rocksdb::Status status = cache_->Insert(key, value, charge, deleter, handle, priority);
        if (status.ok() && ScanGuard::active()) ScanGuard::active()->block_loaded();
        return status;
    }

    const char *Name() const override { return cache_->Name(); }
    bool Ref(Handle *handle) override { return cache_->Ref(handle); }
    bool Release(Handle *handle, bool erase) override { return cache_->Release(handle, erase); }
    void *Value(Handle *handle) override { return cache_->Value(handle); }
    void Erase(const Slice &key) override { cache_->Erase(key); }
    uint64_t NewId() override { return cache_->NewId(); }
    void SetCapacity(size_t capacity) override { cache_->SetCapacity(capacity); }
    void SetStrictCapacityLimit(bool strict) override { cache_->SetStrictCapacityLimit(strict); }
    bool HasStrictCapacityLimit() const override { return cache_->HasStrictCapacityLimit(); }
    size_t GetCapacity() const override { return cache_->GetCapacity(); }
    size_t GetUsage() const override { return cache_->GetUsage(); }
    size_t GetUsage(Handle *handle) const override { return cache_->GetUsage(handle); }
    size_t GetPinnedUsage() const override { return cache_->GetPinnedUsage(); }
    size_t GetCharge(Handle *handle) const override { return cache_->GetCharge(handle); }
    DeleterFn GetDeleter(Handle *handle) const override { return cache_->GetDeleter(handle); }
    void EraseUnRefEntries() override { cache_->EraseUnRefEntries(); }
    std::string GetPrintableOptions() const override { return cache_->GetPrintableOptions(); }

    void ApplyToAllEntries(
        const std::function<void(const Slice &, void *, size_t, DeleterFn)> &callback,
        const ApplyToAllEntriesOptions &options) override {
        cache_->ApplyToAllEntries(callback, options);
    }

   private:
    const std::shared_ptr<Cache> cache_;
};

#elif ROCKSDB_MAJOR > 8 || (ROCKSDB_MAJOR == 8 && ROCKSDB_MINOR >= 7)

/// These versions report the errors of scans themselves.
class GuardedCache final : public rocksdb::CacheWrapper {
   public:
    using CacheWrapper::CacheWrapper;

    const char *Name() const override { return target_->Name(); }

    rocksdb::Status Insert(
        const Slice &key, ObjectPtr value, const CacheItemHelper *helper, size_t charge, Handle **handle,
        Priority priority, const Slice &compressed, rocksdb::CompressionType type) override {
        if (!is_reading_thread) priority = Priority::LOW;
        return target_->Insert(key, value, helper, charge, handle, priority, compressed, type);
    }
};

#else
#error "This RocksDB version can lose read errors in scans. Use 7.8, or 8.7 or later."
#endif

}  // namespace

std::shared_ptr<Cache> make_guarded_cache(std::shared_ptr<Cache> cache) {
    return std::make_shared<GuardedCache>(std::move(cache));
}
