import ArgumentParser
import CDispatch
import Cryptography
import Foundation
import StoreAPI

/// The file, or the files of the directory, that `eps-revocation-lists` names. Equal values need no second read.
/// Everything here blocks.
struct RevocationFiles: Equatable, Sendable {
    private static let bytesMax = 64 << 20
    private static let filesMax = 256

    private struct File: Equatable {
        var path: String
        var size: Int
        /// Empty unless it is a regular file.
        var version: [Int]
    }

    private let authorities: String
    private var files: [File] = []

    init(_ settings: ClusterSettings) throws {
        authorities = settings[.epsAuthorities]
        let path =
            settings[.epsRevocationLists].removingPercentEncoding ?? settings[.epsRevocationLists]
        let names = try? FileManager.default.contentsOfDirectory(atPath: path)
        // Hidden names are a Kubernetes volume's own links, or downloads in progress.
        for each in names?.filter({ !$0.hasPrefix(".") }).sorted().map({ "\(path)/\($0)" }) ?? [
            path
        ] {
            var status = stat()
            guard stat(each, &status) == 0, status.st_mode & S_IFMT == S_IFREG else {
                files.append(File(path: each, size: 0, version: []))
                continue
            }
            let version = [
                Int(truncatingIfNeeded: status.st_ino), status.st_ctim.tv_sec,
                status.st_ctim.tv_nsec,
            ]
            files.append(File(path: each, size: status.st_size, version: version))
            guard files.count <= Self.filesMax, status.st_size <= Self.bytesMax,
                files.reduce(0, { $0 + $1.size }) <= Self.bytesMax
            else { throw ValidationError("\(path) has more than 256 files or 64 MiB") }
        }
    }

    /// A file that cannot be used must not keep the revocations in the others from applying.
    ///
    /// - Parameters:
    ///   - previous: nil for the first read, which fails for any fault, since no earlier list stands in for the file.
    ///   - now: in seconds since 1970.
    /// - Returns: also the previous lists that are missing or replaced by older ones, and the first fault. Without a
    ///   fault, such a list is kept only until it is due.
    func read(after previous: [AuthorityRevocations]? = nil, now: Int = 0) throws -> (
        found: [AuthorityRevocations], kept: [AuthorityRevocations], fault: String?
    ) {
        guard !authorities.isEmpty else { throw ValidationError("set eps-authorities first") }
        let trusted = try TrustedAuthorities(text: authorities)
        var (lists, faults) = ([AuthorityRevocations](), [String]())
        for file in files {
            guard !file.version.isEmpty,
                let content = FileManager.default.contents(atPath: file.path)
            else {
                faults.append("\(file.path) is not a readable file")
                continue
            }
            do {
                let found = try AuthorityRevocations.read([UInt8](content), of: trusted)
                lists += found.lists
                if let fault = found.fault { faults.append("\(file.path): \(fault)") }
            } catch { faults.append("\(file.path): \(error)") }
        }
        guard !lists.isEmpty, previous != nil || faults.isEmpty else {
            throw ValidationError(
                faults.first ?? "there is no list from an authority in eps-authorities")
        }
        let kept = (previous ?? []).filter { old in
            (old.nextUpdate ?? .max > now || !faults.isEmpty)
                && trusted.certificates.contains(where: old.isSigned)
                && !lists.contains { $0.supersedes(old) }
        }
        return (lists, kept, faults.first)
    }

    /// A mistyped path would stop EPS on every member, so `settings set` tries it first.
    @Sendable static func admit(_ name: ClusterSettings.Name, _ settings: ClusterSettings) throws {
        guard name == .epsRevocationLists, !settings[name].isEmpty else { return }
        _ = try RevocationFiles(settings).read()
    }
}
