#pragma once

#include <rocksdb/slice.h>

#include <algorithm>
#include <atomic>
#include <cstdint>
#include <cstring>

static_assert(__BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__, "RocksDB's numbers are little-endian");

/// What memtables are made of.
namespace memtable {

using rocksdb::Slice;

/// What the writer changes while others read. Whoever reads a value sees all that was written before it,
/// on any processor: in a row that a pointer leads to, and in a node as far as its count says.
template <typename Value>
class Shared {
   public:
    Shared() = default;
    explicit Shared(Value value) : value_(value) {}

    Value get() const { return value_.load(std::memory_order_acquire); }
    void set(Value value) { value_.store(value, std::memory_order_release); }

   private:
    std::atomic<Value> value_;
};

/// What the order of rows depends on: user keys ascend, and of one key the newest row comes first. The
/// type of a row does not count: no two have the same key and sequence number.
struct Key {
    const char *bytes;
    size_t count;

    /// - internal_key: the user key, then eight bytes that hold the sequence number and the type.
    explicit Key(const Slice &internal_key)
        : bytes(internal_key.data()), count(internal_key.size() - 8) {}

    uint64_t sequence() const {
        uint64_t tag;
        memcpy(&tag, bytes + count, sizeof tag);
        return tag >> 8;
    }

    bool precedes(const Key &other) const {
        const int order = memcmp(bytes, other.bytes, std::min(count, other.count));
        if (order != 0) return order < 0;
        if (count != other.count) return count < other.count;
        return sequence() > other.sequence();
    }

    /// The eight bytes from `offset` on as a number, zeros standing for what the user key lacks. Of two
    /// keys that are the same up to there, the one with the lower number comes first.
    uint64_t digits(size_t offset) const {
        if (offset >= count) return 0;
        // Never reads too far: eight other bytes follow the user key.
        uint64_t value;
        memcpy(&value, bytes + offset, sizeof value);
        value = __builtin_bswap64(value);
        const size_t rest = count - offset;
        return rest >= sizeof value ? value : value & ~(~uint64_t(0) >> (8 * rest));
    }

    /// Reads the key as a string of bits that sorts as keys do. Each byte takes 16 bits, of which the first is
    /// set. Then come 64 bits with the complement of the sequence number, of which the first is clear.
    bool bit(uint32_t index) const {
        if (index / 16 < count) return (0x8000 | uint8_t(bytes[index / 16])) >> (15 - index % 16) & 1;
        const size_t rest = index - 16 * count;
        return rest < 64 && (~sequence() << 8 >> 8) >> (63 - rest) & 1;
    }

    Slice user_key() const { return Slice(bytes, count); }
};

/// How many bytes are the same at the beginning of two user keys, and so of all between them.
inline uint32_t common_bytes(const Key &one, const Key &other) {
    const size_t count = std::min(one.count, other.count);
    for (size_t offset = 0; offset < count; offset += 8) {
        // Never reads too far: eight other bytes follow a user key.
        uint64_t a, b;
        memcpy(&a, one.bytes + offset, sizeof a);
        memcpy(&b, other.bytes + offset, sizeof b);
        if (a != b) return std::min(count, offset + __builtin_ctzll(a ^ b) / 8);
    }
    return count;
}

constexpr uint32_t no_bit = UINT32_MAX;

/// The first `Key::bit` in which two keys differ, or `no_bit`. Keys must be shorter than 256 MiB.
inline uint32_t first_difference(const Key &one, const Key &other) {
    const uint32_t common = common_bytes(one, other);
    if (common < std::min(one.count, other.count)) {
        return 16 * common + __builtin_clz(uint8_t(one.bytes[common] ^ other.bytes[common])) - 16;
    }
    if (one.count != other.count) return 16 * common;
    const uint64_t bits = one.sequence() ^ other.sequence();
    return bits == 0 ? no_bit : 16 * common + __builtin_clzll(bits);
}

/// Reads the length before an internal key, a varint.
inline Slice internal_key(const char *row) {
    uint32_t count = 0;
    for (int shift = 0;; shift += 7) {
        const uint8_t byte = *row++;
        count |= uint32_t(byte & 0x7F) << shift;
        if (byte < 0x80) return Slice(row, count);
    }
}

constexpr size_t cache_line_bytes = 64;

/// Stands before the bytes of a row in memory. Rows form a ring, closed by a link without a row.
struct Link {
    Shared<Link *> next{this};
    Shared<Link *> previous{this};

    char *row() { return reinterpret_cast<char *>(this + 1); }
    const char *row() const { return reinterpret_cast<const char *>(this + 1); }
    Key key() const { return Key(internal_key(row())); }

    /// Has the processor fetch the link and the start of its key, which seldom fit in one cache line.
    void fetch() const {
        __builtin_prefetch(this);
        __builtin_prefetch(reinterpret_cast<const char *>(this) + cache_line_bytes);
    }
};

/// A node of the tree: neighbouring rows if it is a leaf, else neighbouring nodes.
///
/// The writer changes it in steps of which each leaves it right, since it may be held up between any two
/// while readers go on.
class Node {
   public:
    static constexpr uint32_t capacity = 32;

    Node(uint32_t level, const Link *first) : level(level), first(first) {}

    /// Zero is a leaf.
    const uint32_t level;
    /// The first row that belongs here; null where there is no limit.
    const Link *const first;

    uint32_t count() const { return count_.get(); }

    /// Whether the newest entry came last.
    bool ascends() const { return ascends_; }

    Link *row(uint32_t place) const { return static_cast<Link *>(entry(place)); }
    Node *child(uint32_t place) const { return static_cast<Node *>(entry(place)); }
    void *entry(uint32_t place) const { return entries_[place].get(); }

    const Link *first_of(void *entry) const {
        return level == 0 ? static_cast<Link *>(entry) : static_cast<Node *>(entry)->first;
    }

    /// Has the processor fetch the whole node at once: `place` would wait for one part of it after the other.
    void fetch() const {
        const char *bytes = reinterpret_cast<const char *>(this);
        for (size_t offset = 0; offset < sizeof(Node); offset += cache_line_bytes) {
            __builtin_prefetch(bytes + offset);
        }
    }

    /// Has it fetch the row at a leaf's place, if there is one.
    void fetch_row(uint32_t place) const {
        if (place < count()) row(place)->fetch();
    }

    /// The entries that their digits do not tell from a key. Without any, `low` is the key's place.
    struct Candidates {
        uint32_t low, high;
        /// The one that shares most bits with the key.
        uint32_t nearest;

        bool any() const { return low < high; }
    };

    /// How many of the entries begin before the key; a branch's first one always does.
    uint32_t place(const Key &key) const {
        const Candidates found = candidates(key);
        if (level > 0 && found.any()) child(found.nearest)->fetch();
        return place(key, found);
    }

    /// The first half of `place`, which reads only this node.
    Candidates candidates(const Key &key) const {
        uint32_t low = level == 0 ? 0 : 1;
        const uint32_t end = count();
        const uint32_t common = common_.get();
        if (common == unknown) return candidates_among(low, end, key);
        const uint64_t digits = key.digits(common);
        for (uint32_t high = end; low < high;) {
            const uint32_t middle = (low + high) / 2;
            if (digits_[middle].get() < digits) {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        uint32_t high = low;
        while (high < end && digits_[high].get() == digits) ++high;
        return candidates_among(low, high, key);
    }

    /// The second half, which reads the first key of the nearest candidate.
    uint32_t place(const Key &key, const Candidates &found) const {
        if (!found.any()) return found.low;
        uint32_t nearest = found.nearest;
        const uint32_t difference = first_difference(key, first_of(entry(nearest))->key());
        if (difference == no_bit) return nearest;
        // The key is on one side of all entries that share that bit with the nearest.
        if (key.bit(difference)) {
            do ++nearest;
            while (nearest < found.high && forks_[nearest].get() > difference);
        } else {
            while (nearest > found.low && forks_[nearest].get() > difference) --nearest;
        }
        return nearest;
    }

    /// There must be room.
    void insert(uint32_t place, void *entry) {
        const uint32_t last = count();
        for (uint32_t i = last; i > place; --i) {
            set(i, entries_[i - 1].get(), digits_[i - 1].get(), forks_[i - 1].get());
        }
        set(place, entry, digits(place, entry, common_.get()), fork(place, entry));
        if (place < last) forks_[place + 1].set(fork(place + 1, this->entry(place + 1)));
        ascends_ = place == last;
    }

    /// Forgets the entries from a place on.
    /// - end: the first row that does not belong here any more; null where there is no limit.
    void limit(uint32_t count, const Link *end) {
        count_.set(count);
        ascends_ = false;
        const uint32_t common = first && end ? common_bytes(first->key(), end->key()) : 0;
        if (common == common_.get()) return;
        common_.set(unknown);
        for (uint32_t i = 0; i < count; ++i) digits_[i].set(digits(i, entry(i), common));
        common_.set(common);
    }

   private:
    /// Stands for `common_` while the digits change.
    static constexpr uint32_t unknown = UINT32_MAX;

    /// Nobody looks at those of a branch's first entry, which may be without a first row.
    uint64_t digits(uint32_t place, void *entry, uint32_t common) const {
        return level > 0 && place == 0 ? 0 : first_of(entry)->key().digits(common);
    }

    /// The value of `forks_` for an entry. Searches never read that of the first entry that they consider.
    uint32_t fork(uint32_t place, void *entry) const {
        if (place <= (level == 0 ? 0 : 1)) return 0;
        return first_difference(first_of(this->entry(place - 1))->key(), first_of(entry)->key());
    }

    /// Each key that a search reads is a cache miss, so it reads only one: `forks_` are a Patricia trie, which leads
    /// to the entry that shares most bits with the key (Ferguson, "Bit-Tree: A Data Structure for Fast File
    /// Processing", 1992).
    Candidates candidates_among(uint32_t low, uint32_t high, const Key &key) const {
        uint32_t nearest = low;
        // Forks after this bit are in a subtree that the key does not enter.
        uint32_t passed = no_bit;
        for (uint32_t i = low + 1; i < high; ++i) {
            const uint32_t fork = forks_[i].get();
            if (fork >= passed) continue;
            if (key.bit(fork)) {
                nearest = i;
                passed = no_bit;
            } else {
                passed = fork;
            }
        }
        return Candidates{low, high, nearest};
    }

    void set(uint32_t place, void *entry, uint64_t digits, uint32_t fork) {
        forks_[place].set(fork);
        entries_[place].set(entry);
        digits_[place].set(digits);
        if (place == count()) count_.set(place + 1);
    }

    bool ascends_ = false;
    Shared<uint32_t> count_{0};
    /// So many bytes are the same in all user keys that belong here.
    Shared<uint32_t> common_{0};
    /// What follows them in the first key of each entry: most searches get by without the keys.
    Shared<uint64_t> digits_[capacity];
    /// The first bit in which the first key of each entry differs from that of the entry before it.
    Shared<uint32_t> forks_[capacity];
    /// `Link` in a leaf, else `Node`.
    Shared<void *> entries_[capacity];
};

}  // namespace memtable
