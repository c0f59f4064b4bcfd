#include "view_masks.h"

#include <algorithm>
#include <utility>

const KeySpan *find_mask(const MaskList &masks, const rocksdb::Slice &key) {
    for (const auto &mask : masks) {
        const auto span = std::partition_point(
            mask->spans.begin(), mask->spans.end(),
            [&](const KeySpan &span) { return key.compare(span.upper) >= 0; });
        if (span != mask->spans.end() && key.compare(span->lower) >= 0) return &*span;
    }
    return nullptr;
}

void ViewMasks::begin(uint64_t sequence, std::vector<KeySpan> spans) {
    std::sort(spans.begin(), spans.end(), [](auto &a, auto &b) { return a.lower < b.lower; });
    std::lock_guard<std::mutex> guard(mutex_);
    masks_.push_back(std::make_shared<ViewMask>(ViewMask{begun_++, sequence, std::move(spans)}));
}

void ViewMasks::forget_before(uint64_t epoch) {
    std::lock_guard<std::mutex> guard(mutex_);
    while (!masks_.empty() && masks_.front()->epoch < epoch) masks_.erase(masks_.begin());
}

MaskList ViewMasks::of(uint64_t epoch, uint64_t sequence) const {
    MaskList found;
    if (epoch == begun_) return found;
    std::lock_guard<std::mutex> guard(mutex_);
    for (const auto &mask : masks_) {
        if (epoch <= mask->epoch && sequence <= mask->sequence) found.push_back(mask);
    }
    return found;
}
