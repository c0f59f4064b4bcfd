#include "memtable.h"

#include "memtable_memory.h"
#include "memtable_node.h"

#include <cstdint>
#include <new>
#include <string_view>

using memtable::Key;
using memtable::Link;
using memtable::Node;
using memtable::Shared;
using rocksdb::Allocator;
using rocksdb::Arena;
using rocksdb::KeyHandle;
using rocksdb::Logger;
using rocksdb::LookupKey;
using rocksdb::MemTableRep;
using rocksdb::Slice;

/// `rocksdb::Arena::AllocateAligned`: RocksDB wants some iterators in its arena, and does not publish
/// the class. A library without this function does not link.
char *allocate_in_arena(Arena *arena, size_t bytes, size_t huge_page_bytes, Logger *logger) asm(
    "_ZN7rocksdb5Arena15AllocateAlignedEmmPNS_6LoggerE");

namespace {

/// The announced keys that this thread has not inserted yet.
thread_local std::string_view upcoming;

/// Removes the first of some `UpcomingKeys`, and returns it as an internal key.
Slice take_key(std::string_view &keys) {
    uint32_t count;
    memcpy(&count, keys.data(), sizeof count);
    const Slice key(keys.data() + sizeof count, count);
    keys.remove_prefix(sizeof count + count);
    return key;
}

/// What all memtables of a database share.
struct Setup {
    size_t bytes;
    std::shared_ptr<rocksdb::WriteBufferManager> manager;
    std::shared_ptr<LookupCache> lookups;
};

/// The rows of a memtable: a ring of links in the order of their keys, and a tree to find places in it.
///
/// The ring alone says what is there. The writer completes a row before it links it, and links it both
/// ways before RocksDB publishes its sequence number. So whoever may see a row finds it in either
/// direction.
///
/// The tree says where to look, and need not be right: it is changed while others read it, and from any
/// row the ring leads to every other. It must only never lead to what is not a complete row or node; and
/// nothing is freed before the memtable is.
class Memtable final : public MemTableRep {
   public:
    Memtable(Allocator *allocator, const Setup &setup)
        : MemTableRep(allocator),
          lookups_(setup.lookups),
          region_(setup.bytes, setup.manager),
          filter_(region_, setup.bytes / bytes_per_filter_word),
          root_(make_node(0, nullptr)) {}

    /// Two rows that follow each other, or the ring's end in place of one.
    struct Gap {
        const Link *before, *after;
    };

    /// The first row that is not before the key, and the one before it.
    Gap find(const Key &key) const {
        // Nodes that are being changed can send a reader far off. Then it asks again.
        for (int attempt = 0; attempt < 8; ++attempt) {
            const Gap gap = walk(nearby(key), key, Node::capacity);
            if (gap.after) return gap;
        }
        return walk(nearby(key), key, SIZE_MAX);
    }

    const Link *end() const { return &end_; }

    /// False only if no row has the user key.
    bool may_contain(const Key &key) const { return filter_.may_contain(hash_key(key.user_key())); }

    KeyHandle Allocate(size_t bytes, char **row) override {
        Link *link = new (allocate(sizeof(Link) + bytes)) Link;
        *row = link->row();
        return link;
    }

    void Insert(KeyHandle handle) override { InsertKey(handle); }
    bool InsertKey(KeyHandle handle) override;

    bool Contains(const char *row) const override {
        const Key key(memtable::internal_key(row));
        const Link *found = find(key).after;
        return found != &end_ && !key.precedes(found->key());
    }

    void Get(
        const LookupKey &key, void *context, bool (*take)(void *context, const char *row)) override;

    /// RocksDB adds the memory that came from its allocator.
    size_t ApproximateMemoryUsage() override { return region_.used() - filter_.bytes(); }

    Iterator *GetIterator(Arena *arena) override;

   private:
    /// Nodes are at least half full, but for one beside each full one.
    static constexpr uint32_t levels_max = 24;
    /// The smallest rows take about 100 bytes, and then have six bits each.
    static constexpr size_t bytes_per_filter_word = 1024;
    /// Keys that `plan` searches for together. A processor overlaps about this many cache misses.
    static constexpr size_t planned_max = 16;
    /// Fewer keys are searched for one by one.
    static constexpr size_t planned_min = 6;

    /// A node on the way to a key.
    struct Step {
        Node *node;
        uint32_t place;
    };

    char *allocate(size_t bytes) {
        constexpr size_t unit = alignof(Link);
        bytes = (bytes + unit - 1) / unit * unit;
        char *memory = region_.allocate(bytes);
        if (memory) return memory;
        // A batch never spans two memtables, so the last one can exceed the region.
        MemTableRep::Allocate(bytes, &memory);
        // Whole units stay aligned, but RocksDB does not promise it.
        const size_t excess = reinterpret_cast<uintptr_t>(memory) % unit;
        if (excess == 0) return memory;
        MemTableRep::Allocate(bytes + unit, &memory);
        return memory + (unit - reinterpret_cast<uintptr_t>(memory) % unit);
    }

    Node *make_node(uint32_t level, const Link *first) {
        return new (allocate(sizeof(Node))) Node(level, first);
    }

    /// The last row before the key, as far as the tree knows.
    const Link *nearby(const Key &key) const {
        const Node *node = root_.get();
        while (node->level > 0) {
            node = node->child(node->place(key) - 1);
            node->fetch();
        }
        const uint32_t place = node->place(key);
        // Whoever looks at the row before the key looks at the one behind it next.
        node->fetch_row(place);
        return place == 0 ? &end_ : node->row(place - 1);
    }

    /// Goes from a row to the key; both are null if that takes more steps than it may.
    Gap walk(const Link *before, const Key &key, size_t steps_max) const {
        while (before != &end_ && !before->key().precedes(key)) {
            if (steps_max-- == 0) return Gap{nullptr, nullptr};
            before = before->previous.get();
        }
        while (true) {
            // Read once: a row that comes between now may be too new for who asks.
            const Link *after = before->next.get();
            if (after == &end_ || !after->key().precedes(key)) return Gap{before, after};
            if (steps_max-- == 0) return Gap{nullptr, nullptr};
            before = after;
        }
    }

    /// The first row behind those that belong to a step's node; null where there is no limit. The steps above
    /// it are those that follow.
    const Link *end_of(const Step *step) const {
        while (step->node != root_.get()) {
            ++step;
            if (step->place < step->node->count()) return step->node->child(step->place)->first;
        }
        return nullptr;
    }

    static bool has_room(const Step &step) { return step.node && step.node->count() < Node::capacity; }

    /// Whether the key belongs at a place of a leaf, behind one of its rows, and the leaf has room.
    bool fits(const Step &step, const Key &key) const {
        if (!has_room(step) || step.place == 0 || step.place > step.node->count()) return false;
        const Link *row = step.node->row(step.place - 1);
        const Link *next = row->next.get();
        return row->key().precedes(key) && (next == &end_ || key.precedes(next->key()));
    }

    void plan(std::string_view keys);
    Step shortcut(const Key &key);
    void search(const Key &key, Step *path) const;
    void add(const Step *step, void *entry);

    const std::shared_ptr<LookupCache> lookups_;
    memtable::Region region_;
    memtable::KeyFilter filter_;
    Link end_;
    Shared<Node *> root_;

    // The rest is the writer's own.

    /// The place behind the row written last; no node: it is not known.
    Step after_newest_{nullptr, 0};
    /// The places that the next keys had when `plan` searched for them.
    Step planned_[planned_max];
    size_t planned_count_ = 0, next_planned_ = 0;
};

/// Searches for the first of some `UpcomingKeys` in lockstep. Each pass fetches what the next one reads.
void Memtable::plan(std::string_view keys) {
    Slice wanted[planned_max];
    size_t count = 0;
    while (count < planned_max && !keys.empty()) wanted[count++] = take_key(keys);
    if (count < planned_min) return;
    planned_count_ = count;
    next_planned_ = 0;

    Node *root = root_.get();
    for (size_t i = 0; i < count; ++i) planned_[i].node = root;
    Node::Candidates found[planned_max];
    for (uint32_t level = root->level; level > 0; --level) {
        for (size_t i = 0; i < count; ++i) {
            const Node *node = planned_[i].node;
            found[i] = node->candidates(Key(wanted[i]));
            if (found[i].any()) __builtin_prefetch(&node->child(found[i].nearest)->first);
        }
        for (size_t i = 0; i < count; ++i) {
            if (found[i].any()) planned_[i].node->child(found[i].nearest)->first->fetch();
        }
        for (size_t i = 0; i < count; ++i) {
            Node *&node = planned_[i].node;
            node = node->child(node->place(Key(wanted[i]), found[i]) - 1);
            if (i == 0 || node != planned_[i - 1].node) node->fetch();
        }
    }
    for (size_t i = 0; i < count; ++i) {
        found[i] = planned_[i].node->candidates(Key(wanted[i]));
        if (found[i].any()) planned_[i].node->fetch_row(found[i].nearest);
    }
    for (size_t i = 0; i < count; ++i) {
        auto &[leaf, place] = planned_[i];
        place = leaf->place(Key(wanted[i]), found[i]);
        if (place > 0) leaf->fetch_row(place - 1);
        leaf->fetch_row(place);
    }
}

/// Returns a step that `fits` the key, or one without a node. Call it once for each inserted key.
Memtable::Step Memtable::shortcut(const Key &key) {
    // In a table that is only added to, each row follows the one before. A full leaf does not end such a run.
    const bool follows = fits(after_newest_, key);
    if (!follows && has_room(after_newest_) && next_planned_ == planned_count_) plan(upcoming);
    if (!upcoming.empty()) take_key(upcoming);
    Step step = next_planned_ < planned_count_ ? planned_[next_planned_++] : Step{nullptr, 0};
    if (follows) return after_newest_;
    if (!step.node || fits(step, key)) return step;
    // An earlier key of the batch may have moved the leaf's rows.
    step.place = step.node->place(key);
    return fits(step, key) ? step : Step{nullptr, 0};
}

/// Fills in the steps to a key, by level.
void Memtable::search(const Key &key, Step *path) const {
    Node *node = root_.get();
    while (true) {
        const uint32_t place = node->place(key);
        path[node->level] = Step{node, place};
        if (node->level == 0) {
            if (place > 0) node->fetch_row(place - 1);
            return node->fetch_row(place);
        }
        node = node->child(place - 1);
        node->fetch();
    }
}

bool Memtable::InsertKey(KeyHandle handle) {
    Link *link = static_cast<Link *>(handle);
    const Key key = link->key();
    const uint64_t hash = hash_key(key.user_key());
    filter_.fetch(hash);
    if (lookups_) lookups_->note_write(hash, key.sequence());
    Step path[levels_max];
    // A shortcut's leaf will not be split, so the steps above it are not needed.
    path[0] = shortcut(key);
    if (!path[0].node) search(key, path);

    // Its own tree does not mislead the writer.
    const auto [leaf, place] = path[0];
    Link *before = place == 0 ? &end_ : leaf->row(place - 1);
    Link *after = before->next.get();
    if (after != &end_ && !key.precedes(after->key())) return false;
    link->previous.set(before);
    link->next.set(after);
    before->next.set(link);
    after->previous.set(link);
    after_newest_ = has_room(path[0]) ? Step{leaf, place + 1} : Step{nullptr, 0};
    add(path, link);
    filter_.add(hash);
    return true;
}

/// Puts an entry into a node, at the place where the path has it. A full node is split; the steps above
/// it are those that follow.
void Memtable::add(const Step *step, void *entry) {
    Node *node = step->node;
    const uint32_t place = step->place;
    if (node->count() < Node::capacity) {
        node->insert(place, entry);
        return;
    }
    // Rows that ascend leave full nodes behind. A single one at the end does not: many could follow that
    // descend, each with a node to itself.
    const bool ascends = node->ascends() && place == Node::capacity;
    const uint32_t half = ascends ? Node::capacity : Node::capacity / 2;
    // Both halves are about to read all their keys.
    for (uint32_t i = 0; i < Node::capacity; ++i) __builtin_prefetch(node->entry(i));
    Node *right = make_node(node->level, node->first_of(ascends ? entry : node->entry(half)));
    right->limit(0, end_of(step));
    for (uint32_t i = half; i < Node::capacity; ++i) right->insert(i - half, node->entry(i));
    const bool goes_right = ascends || place > half;
    if (goes_right) right->insert(place - half, entry);

    // Only when there is a way to the new node does the old one forget what has moved.
    if (node == root_.get()) {
        Node *root = make_node(node->level + 1, nullptr);
        root->insert(0, node);
        root->insert(1, right);
        root_.set(root);
    } else {
        add(step + 1, right);
    }
    node->limit(half, right->first);
    if (!goes_right) node->insert(place, entry);
}

class MemtableIterator : public MemTableRep::Iterator {
   public:
    explicit MemtableIterator(const Memtable &memtable)
        : memtable_(memtable), link_(memtable.end()) {}

    bool Valid() const override { return link_ != memtable_.end(); }
    const char *key() const override { return link_->row(); }
    void Next() override {
        link_ = link_->next.get();
        // Rows that follow each other lie far apart: the next one comes while this one is looked at.
        __builtin_prefetch(link_->next.get());
    }
    void Prev() override { link_ = link_->previous.get(); }
    void SeekToFirst() override { link_ = memtable_.end()->next.get(); }
    void SeekToLast() override { link_ = memtable_.end()->previous.get(); }

    /// The last argument is the same key as it stands in a row, or null.
    void Seek(const Slice &internal_key, const char *) override {
        link_ = memtable_.find(Key(internal_key)).after;
    }

    void SeekForPrev(const Slice &internal_key, const char *) override {
        const Key key(internal_key);
        const Memtable::Gap gap = memtable_.find(key);
        const bool is_there = gap.after != memtable_.end() && !key.precedes(gap.after->key());
        link_ = is_there ? gap.after : gap.before;
    }

   protected:
    const Memtable &memtable_;

   private:
    const Link *link_;
};

MemTableRep::Iterator *Memtable::GetIterator(Arena *arena) {
    if (!arena) return new MemtableIterator(*this);
    char *memory = allocate_in_arena(arena, sizeof(MemtableIterator), 0, nullptr);
    return new (memory) MemtableIterator(*this);
}

/// RocksDB does not publish `LookupKey` either. Its own `MemTableRep::Get` takes one apart for an
/// iterator that it gets from the memtable and, in 7.8, never releases. Here that stands on the stack.
class Lookup final : public MemTableRep {
   public:
    explicit Lookup(const Memtable &memtable) : MemTableRep(nullptr), iterator_(memtable) {}

    Iterator *GetIterator(Arena *) override { return &iterator_; }
    void Insert(KeyHandle) override {}
    bool Contains(const char *) const override { return false; }
    size_t ApproximateMemoryUsage() override { return 0; }

   private:
    /// Later versions may release it.
    struct OnStack final : MemtableIterator {
        using MemtableIterator::MemtableIterator;
        static void operator delete(void *) {}

        /// A lookup wants only rows of this user key. Without one, the iterator stays at the end.
        void Seek(const Slice &internal_key, const char *row) override {
            if (memtable_.may_contain(Key(internal_key))) MemtableIterator::Seek(internal_key, row);
        }
    };

    OnStack iterator_;
};

void Memtable::Get(
    const LookupKey &key, void *context, bool (*take)(void *context, const char *row)) {
    Lookup(*this).MemTableRep::Get(key, context, take);
}

class MemtableFactory final : public rocksdb::MemTableRepFactory {
   public:
    explicit MemtableFactory(Setup setup) : setup_(std::move(setup)) {}

    using MemTableRepFactory::CreateMemTableRep;
    MemTableRep *CreateMemTableRep(
        const MemTableRep::KeyComparator &, Allocator *allocator, const rocksdb::SliceTransform *,
        Logger *) override {
        return new Memtable(allocator, setup_);
    }

    const char *Name() const override { return "RowRing"; }
    bool CanHandleDuplicatedKey() const override { return true; }

   private:
    const Setup setup_;
};

}  // namespace

void UpcomingKeys::add(const Slice &key) {
    const size_t start = keys_.size();
    if (start > bytes_max) return;
    const uint32_t count = uint32_t(key.size() + sizeof(uint64_t));
    keys_.resize(start + sizeof count + count, '\xFF');
    memcpy(&keys_[start], &count, sizeof count);
    memcpy(&keys_[start + sizeof count], key.data(), key.size());
}

UpcomingKeys::Announcement::Announcement(const UpcomingKeys &keys) { upcoming = keys.keys_; }

UpcomingKeys::Announcement::~Announcement() { upcoming = {}; }

std::shared_ptr<rocksdb::MemTableRepFactory> make_memtable_factory(
    const rocksdb::Options &options, std::shared_ptr<LookupCache> lookups) {
    return std::make_shared<MemtableFactory>(
        Setup{options.write_buffer_size, options.write_buffer_manager, std::move(lookups)});
}
