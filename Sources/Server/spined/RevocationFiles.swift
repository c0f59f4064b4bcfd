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
                throw ValidationError("\(each) is not a readable file")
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

    /// - Parameter previous: a missing or older list would undo their revocations, and is an error.
    func read(after previous: [AuthorityRevocations] = []) throws -> [AuthorityRevocations] {
        guard !authorities.isEmpty else { throw ValidationError("set eps-authorities first") }
        let trusted = try TrustedAuthorities(text: authorities)
        let lists: [AuthorityRevocations] = try files.flatMap { file in
            guard let content = FileManager.default.contents(atPath: file.path) else {
                throw ValidationError("\(file.path) is not a readable file")
            }
            do { return try AuthorityRevocations.read([UInt8](content), of: trusted) } catch {
                throw ValidationError("\(file.path): \(error)")
            }
        }
        guard !lists.isEmpty else {
            throw ValidationError("there is no list from an authority in eps-authorities")
        }
        for old in previous where trusted.certificates.contains(where: old.isSigned) {
            let successors = lists.filter {
                $0.isSigned(by: old.authority) && (old.isDelta || !$0.isDelta)
            }
            guard successors.contains(where: { $0.issued >= old.issued }) else {
                throw ValidationError(
                    "the list of \(old.authority.commonName.debugDescription) is missing, or older than the one in use"
                )
            }
        }
        return lists
    }

    /// A mistyped path would stop EPS on every member, so `settings set` tries it first.
    @Sendable static func admit(_ name: ClusterSettings.Name, _ settings: ClusterSettings) throws {
        guard name == .epsRevocationLists, !settings[name].isEmpty else { return }
        _ = try RevocationFiles(settings).read()
    }
}
