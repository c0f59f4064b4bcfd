// Keeps gaps between table files open for an ingestion.
#pragma once

#include <rocksdb/sst_partitioner.h>

#include <map>
#include <memory>
#include <mutex>
#include <string>
#include <vector>

/// Keys at which compactions start a new table. An ingested file cannot join a level in which one table has
/// keys on both sides of it, even if there is none between.
class TableCuts final : public rocksdb::SstPartitionerFactory {
   public:
    /// Replaces the cuts of one owner, for compactions that start later.
    void set(const void *owner, std::vector<std::string> keys);

    std::unique_ptr<rocksdb::SstPartitioner> CreatePartitioner(
        const rocksdb::SstPartitioner::Context &) const override;
    const char *Name() const override { return "TableCuts"; }

   private:
    mutable std::mutex mutex_;
    std::map<const void *, std::vector<std::string>> keys_;
};
