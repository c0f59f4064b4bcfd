import Cryptography
import Foundation
import NIOHTTP1
import OutgoingHTTP
import Primitives
import Threading
import XMLReading

/// The objects under one prefix of an S3 bucket.
package struct S3Store: ObjectStore {
    private static let archiveClasses: [String?] = ["GLACIER", "DEEP_ARCHIVE"]
    private static let noLock = "NoSuchObjectLockConfiguration"

    private let location: S3Location
    private var client: S3Client
    private let pageSize: Int
    private let probeKey: String?

    /// Reads the shared AWS files, but contacts nobody.
    ///
    /// - Parameter probeKey: of a small object that tells whether a denial concerns one object or the caller's role. It
    ///   is created if it is missing. With nil, every denied object counts as unreadable, which suits only a reader.
    package init(
        _ location: S3Location, environment: AWSEnvironment = AWSEnvironment(),
        pageSize: Int = 1_000, probeKey: String? = nil
    ) throws(ObjectStoreError) {
        self.location = location
        self.pageSize = pageSize
        self.probeKey = probeKey
        client = try S3Client(location, environment)
    }

    package var description: String { location.description }
    package var hasVersions: Bool { true }

    package func retrying(_ policy: RetryPolicy) -> any ObjectStore {
        var copy = self
        copy.client.retries = policy
        return copy
    }

    package func create(_ key: String, _ bytes: Bytes, lock: ObjectLock?) async throws -> Bool {
        let digest = try await offload(isBackground: true) { try Crypto.sha256(bytes) }
        var request = S3Client.Request(
            method: .PUT, key: location.prefix + key, body: bytes, bodySHA256: digest)
        request.headers["if-none-match"] = "*"
        if let key = location.kmsKey {
            request.headers["x-amz-server-side-encryption"] = "aws:kms"
            request.headers["x-amz-server-side-encryption-aws-kms-key-id"] = key
        }
        // S3 requires a checksum of every upload that has a retention.
        request.headers["x-amz-checksum-sha256"] = Data(digest).base64EncodedString()
        request.headers["x-amz-object-lock-mode"] = lock?.mode.rawValue.uppercased()
        request.headers["x-amz-object-lock-retain-until-date"] =
            lock?.until.adding(seconds: 1).wholeSeconds
        let response = try await client.send(request)
        guard [200, 412].contains(response.status) else { throw client.refusal(request, response) }
        return response.status == 200
    }

    package func list(
        prefix: String, after: String?, _ body: ([ObjectVersion]) async throws -> Void
    ) async throws {
        var request = S3Client.Request(query: [
            "versions": "", "prefix": location.prefix + prefix, "max-keys": "\(pageSize)",
            "encoding-type": "url",
        ])
        request.query["key-marker"] = after.map { location.prefix + $0 }
        // A key's versions arrive newest first, and may continue on the next page.
        var versions: [ObjectVersion] = []
        while true {
            let response = try await client.send(request)
            guard response.status == 200 else { throw client.refusal(request, response) }
            guard let page = response.xml, page.name.local == "ListVersionsResult" else {
                throw client.failure(request, "the response is not a listing of versions")
            }
            let isEncoded = page.text(of: "EncodingType") == "url"
            let entries = page.elements.filter {
                ["Version", "DeleteMarker"].contains($0.name.local)
            }
            let listed = entries.compactMap { version($0, isEncoded: isEncoded) }
            guard listed.count == entries.count else {
                throw client.failure(request, "the listing has an invalid entry")
            }
            // Some servers list a page's delete markers apart from its versions. The sort is stable.
            for version in listed.sorted(by: { $0.key.utf8.lexicographicallyPrecedes($1.key.utf8) })
            {
                if let after, version.key <= after { continue }
                if let last = versions.last, last.key != version.key {
                    try await body(versions.reversed())
                    versions = []
                }
                versions.append(version)
            }
            guard page.text(of: "IsTruncated") == "true" else { break }
            let before = request.query
            request.query["key-marker"] = page.text(of: "NextKeyMarker").flatMap {
                Self.key($0, isEncoded: isEncoded)
            }
            request.query["version-id-marker"] = page.text(of: "NextVersionIdMarker")
                .flatMap { $0.isEmpty ? nil : $0 }
            guard request.query["key-marker"] != nil, request.query != before else {
                throw client.failure(request, "the listing is truncated and does not continue")
            }
        }
        if !versions.isEmpty { try await body(versions.reversed()) }
    }

    private static func key(_ text: String, isEncoded: Bool) -> String? {
        isEncoded ? text.replacingOccurrences(of: "+", with: " ").removingPercentEncoding : text
    }

    private func version(_ entry: XMLTree, isEncoded: Bool) -> ObjectVersion? {
        guard let key = entry.text(of: "Key").flatMap({ Self.key($0, isEncoded: isEncoded) }),
            key.utf8.starts(with: location.prefix.utf8),
            let stored = entry.text(of: "LastModified").flatMap({ try? UTCTime(parsing: $0) }),
            let bytes = Int(entry.text(of: "Size") ?? "0"), 0...1 << 46 ~= bytes
        else { return nil }
        var version = ObjectVersion(
            key: String(decoding: key.utf8.dropFirst(location.prefix.utf8.count), as: UTF8.self),
            id: entry.text(of: "VersionId").flatMap { $0.isEmpty ? nil : $0 }, stored: stored,
            bytes: bytes,
            isDeleteMarker: entry.name.local == "DeleteMarker",
            // The ETag of a multipart upload ends with a hyphen and the number of its parts.
            isMultipart: entry.text(of: "ETag")?.contains("-") == true)
        let storage: String? = entry.text(of: "StorageClass")
        version.mayBeArchived =
            Self.archiveClasses.contains(storage) || storage == "INTELLIGENT_TIERING"
        return version
    }

    package func read(_ key: String, version: String?, limit: Int) async throws -> ObjectContent {
        var request = S3Client.Request(key: location.prefix + key, responseBytesMax: limit)
        request.query["versionId"] = version
        let response = try await send(request)
        if response.status == 200 { return response.body.map { .bytes($0) } ?? .tooLarge }
        let error = AWSError(response)
        if response.status == 404, error.code != "NoSuchBucket" { return .missing }
        guard error.isUnreadableObject || error.isDenial else {
            throw client.refusal(request, response)
        }
        return .unreadable("cannot be read: \(error)")
    }

    /// Sends a GET. A denial that it returns concerns only that object: it came before and after a probe's success.
    ///
    /// - Throws: the denial, if the probe is denied too.
    private func send(_ request: S3Client.Request) async throws -> HTTPExchange.Response {
        let response = try await client.send(request)
        guard let probeKey, AWSError(response).isDenial else { return response }
        var probe = S3Client.Request(key: location.prefix + probeKey, query: request.query)
        probe.query["versionId"] = nil
        var probed = try await client.send(probe)
        if AWSError(probed).code == "NoSuchKey" {
            _ = try await create(probeKey, [0], lock: nil)
            probed = try await client.send(probe)
        }
        guard probed.status == 200 || AWSError(probed).code == Self.noLock else {
            throw client.refusal(request, response)
        }
        return try await client.send(request)
    }

    package func size(of key: String) async throws -> Int? {
        let request = S3Client.Request(method: .HEAD, key: location.prefix + key)
        let response = try await client.send(request)
        if response.status == 200 {
            // HEAD succeeds for an archived object.
            let isArchived: Bool =
                Self.archiveClasses.contains(
                    response.headers.first(name: "x-amz-storage-class"))
                || response.headers.contains(name: "x-amz-archive-status")
            return isArchived ? nil : response.contentLength
        }
        // The response has no error code, so the caller's next request must tell what is wrong.
        guard [400, 403, 404].contains(response.status) else {
            throw client.refusal(request, response)
        }
        return nil
    }

    package func supportsLocks() async throws -> Bool {
        let request = S3Client.Request(query: ["object-lock": ""])
        let response = try await client.send(request)
        if response.status == 200 {
            return response.xml?.text(of: "ObjectLockEnabled") == "Enabled"
        }
        guard
            response.status == 501
                || response.xml?.text(of: "Code") == "ObjectLockConfigurationNotFoundError"
        else { throw client.refusal(request, response) }
        return false
    }

    private func retention(of version: ObjectVersion) -> S3Client.Request {
        var request = S3Client.Request(key: location.prefix + version.key, query: ["retention": ""])
        request.query["versionId"] = version.id
        return request
    }

    package func lock(of version: ObjectVersion) async throws -> ObjectLock? {
        let request: S3Client.Request = retention(of: version)
        return try lock(in: try await client.send(request), to: request)
    }

    private func lock(in response: HTTPExchange.Response, to request: S3Client.Request) throws
        -> ObjectLock?
    {
        let retention = response.xml
        if retention?.text(of: "Code") == Self.noLock { return nil }
        guard response.status == 200 else { throw client.refusal(request, response) }
        guard
            let mode = retention?.text(of: "Mode").flatMap({
                ObjectLock.Mode(rawValue: $0.lowercased())
            }),
            let until = retention?.text(of: "RetainUntilDate").flatMap({ try? UTCTime(parsing: $0) }
            )
        else { return nil }
        return ObjectLock(mode: mode, until: until)
    }

    /// PutObjectRetention. Without the header that bypasses governance, S3 refuses an earlier time in either mode.
    package func extendLock(of version: ObjectVersion, to lock: ObjectLock) async throws -> Bool {
        let body = Bytes(
            ("<Retention xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\"><Mode>\(lock.mode.rawValue.uppercased())</Mode>"
                + "<RetainUntilDate>\(lock.until.adding(seconds: 1).wholeSeconds)</RetainUntilDate></Retention>")
                .utf8)
        var request: S3Client.Request = retention(of: version)
        (request.method, request.body) = (.PUT, body)
        request.headers["x-amz-checksum-sha256"] = Data(try Crypto.sha256(body))
            .base64EncodedString()
        // AWS takes either checksum, and MinIO only this one.
        request.headers["content-md5"] = Crypto.md5(body).map { Data($0).base64EncodedString() }
        let response = try await client.send(request)
        if response.status == 200 { return true }
        if response.status == 404, AWSError(response).code != "NoSuchBucket" { return false }
        // A longer lock and a missing permission both give AccessDenied.
        let present: ObjectLock?
        do {
            let found = try await send(retention(of: version))
            if AWSError(found).isDenial { return false }
            present = try self.lock(in: found, to: retention(of: version))
        } catch let error as ObjectStoreError {
            throw ObjectStoreError(
                "\(client.refusal(request, response)); reading the lock, which needs s3:GetObjectRetention, failed too: \(error)"
            )
        }
        guard let present, present.until >= lock.until || present.mode != lock.mode else {
            // Storing another locked copy takes the same permission, so a role without it fails there.
            if AWSError(response).isDenial { return false }
            throw client.refusal(request, response)
        }
        return present.until >= lock.until && [lock.mode, .compliance].contains(present.mode)
    }

    package func hasLegalHold(_ version: ObjectVersion) async throws -> Bool? {
        var request = S3Client.Request(
            key: location.prefix + version.key, query: ["legal-hold": ""])
        request.query["versionId"] = version.id
        let response = try await client.send(request)
        if response.status == 200 { return response.xml?.text(of: "Status") == "ON" }
        switch response.xml?.text(of: "Code") {
        case Self.noLock: return false
        case "AccessDenied", "NotImplemented": return nil
        default: throw client.refusal(request, response)
        }
    }

    package func delete(_ version: ObjectVersion) async throws {
        var request = S3Client.Request(method: .DELETE, key: location.prefix + version.key)
        request.query["versionId"] = version.id
        let response = try await client.send(request)
        guard [200, 204].contains(response.status) else { throw client.refusal(request, response) }
    }
}
