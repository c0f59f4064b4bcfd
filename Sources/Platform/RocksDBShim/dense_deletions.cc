#include "dense_deletions.h"

#include <rocksdb/utilities/table_properties_collectors.h>

#include <cstdint>

using rocksdb::Slice;
using rocksdb::Status;
using rocksdb::TablePropertiesCollector;
using rocksdb::TablePropertiesCollectorFactory;

namespace {

/// Keeps the entries with some first bytes from another collector.
class WithoutPrefixes final : public TablePropertiesCollector {
   public:
    WithoutPrefixes(TablePropertiesCollector *owned, uint64_t prefixes)
        : inner_(owned), prefixes_(prefixes) {}

    Status AddUserKey(
        const Slice &key, const Slice &value, rocksdb::EntryType type,
        rocksdb::SequenceNumber sequence, uint64_t file_bytes) override {
        if (is_kept_back(key)) return Status::OK();
        return inner_->AddUserKey(key, value, type, sequence, file_bytes);
    }

    Status Finish(rocksdb::UserCollectedProperties *properties) override {
        return inner_->Finish(properties);
    }
    rocksdb::UserCollectedProperties GetReadableProperties() const override {
        return inner_->GetReadableProperties();
    }
    bool NeedCompact() const override { return inner_->NeedCompact(); }
    const char *Name() const override { return inner_->Name(); }

   private:
    bool is_kept_back(const Slice &key) const {
        if (key.empty()) return false;
        const auto first = static_cast<uint8_t>(key[0]);
        return first < 64 && (prefixes_ >> first & 1) != 0;
    }

    const std::unique_ptr<TablePropertiesCollector> inner_;
    const uint64_t prefixes_;
};

class DenseDeletions final : public TablePropertiesCollectorFactory {
   public:
    explicit DenseDeletions(const rocksdb_shim_settings &settings)
        : inner_(rocksdb::NewCompactOnDeletionCollectorFactory(
              settings.deletion_window, settings.deletion_trigger, settings.deletion_share)),
          routine_prefixes_(settings.routine_deletion_prefixes) {}

    TablePropertiesCollector *CreateTablePropertiesCollector(Context context) override {
        TablePropertiesCollector *collector = inner_->CreateTablePropertiesCollector(context);
        if (context.level_at_creation != 0) return collector;
        return new WithoutPrefixes(collector, routine_prefixes_);
    }

    const char *Name() const override { return "DenseDeletions"; }

   private:
    const std::shared_ptr<TablePropertiesCollectorFactory> inner_;
    const uint64_t routine_prefixes_;
};

}  // namespace

std::shared_ptr<TablePropertiesCollectorFactory> make_dense_deletions_factory(
    const rocksdb_shim_settings &settings) {
    return std::make_shared<DenseDeletions>(settings);
}
