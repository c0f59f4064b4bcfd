#include "table_cuts.h"

#include <algorithm>
#include <utility>

using rocksdb::Slice;

namespace {

class Partitioner final : public rocksdb::SstPartitioner {
   public:
    explicit Partitioner(std::vector<std::string> keys) : keys_(std::move(keys)) {
        std::sort(keys_.begin(), keys_.end());
    }

    rocksdb::PartitionerResult ShouldPartition(const rocksdb::PartitionerRequest &request) override {
        return has_cut(*request.prev_user_key, *request.current_user_key) ? rocksdb::kRequired
                                                                          : rocksdb::kNotRequired;
    }

    bool CanDoTrivialMove(const Slice &smallest, const Slice &largest) override {
        return !has_cut(smallest, largest);
    }

    const char *Name() const override { return "TableCuts"; }

   private:
    bool has_cut(const Slice &after, const Slice &through) const {
        const auto cut = std::upper_bound(keys_.begin(), keys_.end(), after.ToStringView());
        return cut != keys_.end() && through.compare(*cut) >= 0;
    }

    std::vector<std::string> keys_;
};

}  // namespace

void TableCuts::set(const void *owner, std::vector<std::string> keys) {
    std::lock_guard<std::mutex> guard(mutex_);
    keys_.erase(owner);
    if (!keys.empty()) keys_.emplace(owner, std::move(keys));
}

std::unique_ptr<rocksdb::SstPartitioner> TableCuts::CreatePartitioner(
    const rocksdb::SstPartitioner::Context &) const {
    std::lock_guard<std::mutex> guard(mutex_);
    if (keys_.empty()) return nullptr;
    std::vector<std::string> all;
    for (const auto &owned : keys_) all.insert(all.end(), owned.second.begin(), owned.second.end());
    return std::make_unique<Partitioner>(std::move(all));
}
