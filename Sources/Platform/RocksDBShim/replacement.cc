// Writes the rows of a replacement to table files (docs/formats/storage-engine.md, "Ingestion").
#include "database_options.h"
#include "ingestion.h"
#include "table_layout.h"

#include <rocksdb/sst_file_writer.h>

#include <algorithm>
#include <utility>

using rocksdb::Slice;
using rocksdb::Status;

/// Each file has a range tombstone over its own part of a span. The files therefore hide the old rows wherever
/// RocksDB puts them, and never touch the keys between the spans.
struct rocksdb_shim_replacement {
   public:
    rocksdb_shim_replacement(rocksdb_shim_db &db, std::string prefix, uint64_t file_bytes)
        : db_(db), prefix_(std::move(prefix)), file_bytes_(file_bytes), ingestion_(db, file_bytes) {}

    /// Files that were ingested are not here any more.
    ~rocksdb_shim_replacement() {
        writer_.reset();
        for (size_t i = 1; i <= files_; ++i) (void)rocksdb::Env::Default()->DeleteFile(path(i));
    }

    /// The first failure.
    const Status &status() const { return status_; }
    uint64_t bytes() const { return ingestion_.bytes() + open_bytes_; }

    void cover(KeySpan span) { spans_.push_back(std::move(span)); }

    void put(const Slice &key, const Slice &value) {
        if (has_rows_ && key.compare(last_) <= 0) return refuse("keys do not ascend");
        while (position_ < spans_.size() && key.compare(spans_[position_].upper) >= 0) end_span();
        if (!writer_ && (position_ == spans_.size() || key.compare(spans_[position_].lower) < 0)) {
            return refuse("a key is outside the spans");
        }
        if (writer_ && open_bytes_ >= file_bytes_max()) end_file(key.ToString());
        if (!writer_) {
            open();
            first_ = key.ToString();
        }
        if (!status_.ok()) return;
        status_ = writer_->Put(key, value);
        open_bytes_ = writer_->FileSize();
        last_.assign(key.data(), key.size());
        has_rows_ = true;
    }

    void end_below(std::string upper) {
        KeySpan &span = spans_.back();
        if (is_prepared_ || upper <= std::max(last_, span.lower) || upper > span.upper) {
            return refuse("the last span cannot end at this key");
        }
        span.upper = std::move(upper);
    }

    void prepare() {
        if (std::exchange(is_prepared_, true)) return;
        while (position_ < spans_.size()) end_span();
        if (status_.ok()) status_ = ingestion_.prepare();
    }

    void install() {
        prepare();
        // Others may write in the spans until now.
        for (const KeySpan &margin : margins_) {
            if (!is_empty(db_, margin)) finish(margin);
        }
        if (status_.ok()) status_ = ingestion_.run();
    }

   private:
    std::string path(size_t number) const { return prefix_ + std::to_string(number) + ".sst"; }

    void refuse(const char *reason) {
        if (status_.ok()) status_ = Status::InvalidArgument("invalid replacement", reason);
    }

    /// Files grow with the replacement, because each one in level 0 slows every seek.
    uint64_t file_bytes_max() const {
        return std::clamp(ingestion_.bytes() / 4, file_bytes_, 8 * file_bytes_);
    }

    /// RocksDB takes the end of a tombstone as inclusive, so a file that touches a neighbouring span lands above
    /// that. A large file therefore ends at its own rows, and leaves the margins to files without rows.
    bool is_large() const { return open_bytes_ > file_bytes_ / 128; }

    void end_span() {
        KeySpan &rest = spans_[position_];
        end_file(is_large() ? last_ + '\0' : rest.upper);
        if (rest.lower < rest.upper) margins_.push_back(rest);
        ++position_;
    }

    void end_file(std::string upper) {
        KeySpan &rest = spans_[position_];
        if (is_large() && rest.lower < first_) {
            margins_.push_back({rest.lower, first_});
            rest.lower = first_;
        }
        finish({rest.lower, upper});
        rest.lower = std::move(upper);
    }

    void open() {
        if (!status_.ok()) return;
        count_nothing();
        rocksdb::Options options = db_.db->GetOptions();
        // A store of this size has the levels that are compressed harder.
        uint64_t stored = 0;
        db_.db->GetIntProperty(rocksdb::DB::Properties::kLiveSstFilesSize, &stored);
        if (stored + ingestion_.bytes() >= 16 * file_bytes_) {
            options.compression = options.compression_per_level.back();
        }
        options.compression_per_level.clear();
        options.listeners.clear();
        options.table_properties_collector_factories.clear();
        // There must be room for it beside all that keeps the database going: it fails without.
        options.env = db_.side_env.get();
        writer_ = std::make_unique<rocksdb::SstFileWriter>(rocksdb::EnvOptions(options), options);
        status_ = writer_->Open(path(++files_));
    }

    /// Also writes a file without rows: the old rows of its span must go.
    void finish(const KeySpan &span) {
        if (!writer_) open();
        // Keys of one file have one sequence number, and a tombstone hides lower ones only.
        if (status_.ok()) status_ = writer_->DeleteRange(span.lower, span.upper);
        rocksdb::ExternalSstFileInfo file;
        if (status_.ok()) status_ = writer_->Finish(&file);
        writer_.reset();
        open_bytes_ = 0;
        // Verified here and not by RocksDB, so that writes do not wait for it.
        if (status_.ok()) status_ = verify_table(db_.side_env.get(), file.file_path, false);
        if (status_.ok()) ingestion_.add({file.file_path, span, file.file_size, file.num_entries > 0});
    }

    rocksdb_shim_db &db_;
    const std::string prefix_;
    const uint64_t file_bytes_;
    Ingestion ingestion_;
    Status status_;
    /// The lower bound of the span at `position_` advances with each finished file.
    std::vector<KeySpan> spans_;
    size_t position_ = 0;
    /// Parts of the spans that no file covers.
    std::vector<KeySpan> margins_;
    size_t files_ = 0;
    std::unique_ptr<rocksdb::SstFileWriter> writer_;
    uint64_t open_bytes_ = 0;
    /// The first key of the open file, and the last key of all.
    std::string first_, last_;
    bool has_rows_ = false;
    bool is_prepared_ = false;
};

extern "C" {

rocksdb_shim_replacement *rocksdb_shim_replacement_new(
    rocksdb_shim_db *db, const char *prefix, uint64_t file_bytes) {
    return new rocksdb_shim_replacement(*db, prefix, file_bytes);
}

void rocksdb_shim_replacement_cover(
    rocksdb_shim_replacement *replacement, const void *lower, size_t lower_count,
    const void *upper, size_t upper_count) {
    replacement->cover({slice(lower, lower_count).ToString(), slice(upper, upper_count).ToString()});
}

rocksdb_shim_status rocksdb_shim_replacement_put(
    rocksdb_shim_replacement *replacement, const void *key, size_t key_count, const void *value,
    size_t value_count) {
    replacement->put(slice(key, key_count), slice(value, value_count));
    return make_status(replacement->status());
}

rocksdb_shim_status rocksdb_shim_replacement_end_below(
    rocksdb_shim_replacement *replacement, const void *upper, size_t upper_count) {
    replacement->end_below(slice(upper, upper_count).ToString());
    return make_status(replacement->status());
}

uint64_t rocksdb_shim_replacement_bytes(const rocksdb_shim_replacement *replacement) {
    return replacement->bytes();
}

rocksdb_shim_status rocksdb_shim_replacement_prepare(rocksdb_shim_replacement *replacement) {
    replacement->prepare();
    return make_status(replacement->status());
}

rocksdb_shim_status rocksdb_shim_replacement_install(rocksdb_shim_replacement *replacement) {
    replacement->install();
    return make_status(replacement->status());
}

void rocksdb_shim_replacement_free(rocksdb_shim_replacement *replacement) { delete replacement; }

}  // extern "C"
