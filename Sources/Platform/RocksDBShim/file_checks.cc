#include "file_checks.h"

#include "file_cipher.h"
#include "manifest.h"

#include <algorithm>
#include <cstring>
#include <vector>

using rocksdb::Status;

bool has_suffix(const std::string &name, const char *suffix) {
    const size_t count = strlen(suffix);
    return name.size() >= count && name.compare(name.size() - count, count, suffix) == 0;
}

Status check_files(rocksdb::Env *env, const std::string &path) {
    std::vector<rocksdb::Env::FileAttributes> files;
    Status status = env->GetChildrenFileAttributes(path, &files);
    if (!status.ok()) return status;
    for (const auto &file : files) {
        // It would be replayed over the state: none is ever written here.
        if (has_suffix(file.name, ".log") && file.size_bytes > 0) {
            return Status::Corruption(file.name + " is a write-ahead log, and is not empty");
        }
    }
    std::string current, manifest;
    if (!rocksdb::ReadFileToString(env, path + "/CURRENT", &current).ok()) return Status::OK();
    current.erase(std::min(current.find('\n'), current.size()));
    if (!rocksdb::ReadFileToString(env, path + "/" + current, &manifest).ok()) return Status::OK();
    if (FileCipher::is_header(manifest)) {
        return Status::InvalidArgument(current + " is encrypted, and no key was given");
    }
    return has_hidden_damage(manifest) ? Status::Corruption(current + " is damaged")
                                       : Status::OK();
}
