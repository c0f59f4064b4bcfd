// Hides ingested rows with sequence number 0 from older views (docs/formats/storage-engine.md, "Ingestion").
#pragma once

#include <rocksdb/slice.h>

#include <atomic>
#include <cstdint>
#include <memory>
#include <mutex>
#include <string>
#include <vector>

/// Half-open.
struct KeySpan {
    std::string lower, upper;
};

/// Spans that were empty in every view before one ingestion.
struct ViewMask {
    /// The number of masked ingestions before it, and the sequence number of the last write before it.
    uint64_t epoch, sequence;
    std::vector<KeySpan> spans;
};

using MaskList = std::vector<std::shared_ptr<const ViewMask>>;

/// The span that hides the key, or null.
const KeySpan *find_mask(const MaskList &masks, const rocksdb::Slice &key);

/// A view is older than an ingestion if both its epoch and its sequence number say so. If some of the files take
/// new sequence numbers, all files therefore appear with those; otherwise they appear at `end`.
class ViewMasks {
   public:
    /// To be read before the view's snapshot is taken.
    uint64_t epoch() const { return ended_; }

    /// These enclose an ingestion, while writes are blocked.
    void begin(uint64_t sequence, std::vector<KeySpan> spans);
    void end() { ++ended_; }

    /// Drops the masks that only views of earlier epochs need.
    void forget_before(uint64_t epoch);

    /// The masks of a view. Ask after the read, or after making the iterator: an ingestion may begin until then.
    MaskList of(uint64_t epoch, uint64_t sequence) const;

   private:
    std::atomic<uint64_t> begun_{0}, ended_{0};
    mutable std::mutex mutex_;
    MaskList masks_;
};
