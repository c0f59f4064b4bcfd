// The counters of RocksDB that a node reports (RocksDBEngine+Statistics.swift).
#pragma once

#include <rocksdb/statistics.h>

#include <array>
#include <atomic>
#include <cstdint>
#include <iterator>

/// Numbers threads from 0, in the order of their first calls.
inline size_t thread_number() {
    static std::atomic<size_t> threads{0};
    static thread_local const size_t number = threads++;
    return number;
}

/// Keeps only the tickers in `kept`. RocksDB's own statistics update about twenty in every lookup.
class Tickers final : public rocksdb::Statistics {
   public:
    Tickers() {
        set_stats_level(rocksdb::StatsLevel::kExceptHistogramOrTimers);
        indexes_.fill(not_kept);
        for (uint8_t index = 0; index < not_kept; ++index) indexes_[kept[index]] = index;
    }

    const char *Name() const override { return "Tickers"; }

    void recordTick(uint32_t ticker, uint64_t count) override {
        const uint8_t index = index_of(ticker);
        if (index == not_kept || count == 0) return;
        shards_[thread_number() % shards_.size()].counts[index].fetch_add(count, std::memory_order_relaxed);
    }

    uint64_t getTickerCount(uint32_t ticker) const override {
        const uint8_t index = index_of(ticker);
        if (index == not_kept) return 0;
        uint64_t sum = 0;
        for (const Shard &shard : shards_) sum += shard.counts[index].load(std::memory_order_relaxed);
        return sum;
    }

    // Counters are never reset, and there are no histograms.
    void setTickerCount(uint32_t, uint64_t) override {}
    uint64_t getAndResetTickerCount(uint32_t ticker) override { return getTickerCount(ticker); }
    void histogramData(uint32_t, rocksdb::HistogramData *data) const override { *data = {}; }
    void recordInHistogram(uint32_t, uint64_t) override {}
    bool HistEnabledForType(uint32_t) const override { return false; }

   private:
    /// The frequent ones come first, and share a cache line.
    static constexpr rocksdb::Tickers kept[] = {
        rocksdb::NUMBER_KEYS_READ,        rocksdb::NUMBER_DB_SEEK,
        rocksdb::BLOCK_CACHE_DATA_HIT,    rocksdb::BLOCK_CACHE_INDEX_HIT,
        rocksdb::BLOCK_CACHE_FILTER_HIT,  rocksdb::NUMBER_KEYS_WRITTEN,
        rocksdb::BYTES_WRITTEN,           rocksdb::BLOCK_CACHE_DATA_MISS,
        rocksdb::BLOCK_CACHE_INDEX_MISS,  rocksdb::BLOCK_CACHE_FILTER_MISS,
        rocksdb::BLOCK_CACHE_BYTES_WRITE, rocksdb::STALL_MICROS,
        rocksdb::FLUSH_WRITE_BYTES,       rocksdb::COMPACT_WRITE_BYTES,
    };
    static constexpr uint8_t not_kept = std::size(kept);

    struct alignas(64) Shard {
        std::array<std::atomic<uint64_t>, not_kept> counts{};
    };

    uint8_t index_of(uint32_t ticker) const { return ticker < indexes_.size() ? indexes_[ticker] : not_kept; }

    std::array<uint8_t, rocksdb::TICKER_ENUM_MAX> indexes_;
    std::array<Shard, 32> shards_;
};
