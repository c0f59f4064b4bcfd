import Foundation
import ObjectStorage
import OutgoingHTTP

/// Where a repository is: a directory, or `s3://bucket/prefix`.
package enum RepositoryLocation: Hashable, Sendable, CustomStringConvertible {
    case directory(String)
    case s3(S3Location)

    package init(parsing text: String) throws(ObjectStoreError) {
        guard !text.isEmpty, !text.utf8.contains(0) else {
            throw ObjectStoreError("a repository is a directory or s3://BUCKET/PREFIX")
        }
        let scheme = text.range(of: "://").map { text[..<$0.lowerBound].lowercased() }
        switch scheme {
        case "s3": self = .s3(try S3Location(parsing: text))
        case "file" where text.count > "file://".count:
            self = .directory(String(text.dropFirst("file://".count)))
        case let scheme? where !scheme.contains("/"):
            throw ObjectStoreError(
                "a repository is a directory or s3://BUCKET/PREFIX; for another S3 server, add "
                    + "?endpoint=URL or set AWS_ENDPOINT_URL")
        case nil where ["s3:", "s3//"].contains(where: text.lowercased().hasPrefix):
            throw ObjectStoreError(
                "\(text) is not s3://BUCKET/PREFIX; for a directory of that name, write ./\(text)")
        default: self = .directory(text)
        }
    }

    package var description: String {
        switch self {
        case .directory(let path): path
        case .s3(let location): location.description
        }
    }

    package var isDirectory: Bool { if case .directory = self { true } else { false } }

    /// Contacts nobody and creates nothing.
    package func open(toRead: Bool = false) throws(ObjectStoreError) -> any ObjectStore {
        switch self {
        case .directory(let path): DirectoryStore(path: path)
        case .s3(let location):
            try S3Store(location, probeKey: toRead ? nil : ChainWriter.writeCheckKey)
        }
    }

    /// For a tool that reads the chain, and never extends it.
    ///
    /// - Parameter report: receives a line from time to time while requests are retried.
    package func open(reportingTo report: @escaping @Sendable (String) -> Void)
        throws(ObjectStoreError) -> any ObjectStore
    {
        try open(toRead: true).retrying(.patient.reporting(to: report))
    }

    /// For the cluster, which writes only where `backup enable` has created a repository, and retries by itself.
    package func openExisting() throws(ObjectStoreError) -> any ObjectStore {
        guard case .directory(let path) = self else { return try open().retrying(.brief) }
        return DirectoryStore(path: path, mustBePrepared: true)
    }
}
