import FHIRCore
import JSON
import Primitives
import RecordModel
import RecordStore

/// A version to which a transaction's other partitions refer by the revision that it was going to get.
///
/// If the `RevisionLock` lapses, other resources take that revision, and the version gets a later one. The references
/// cannot change any more, so reads accept the promised number too.
///
/// The transaction puts a note beside the version, with a revision from before its prepare. A number between that and the
/// note's own revision stands for the version.
package enum PromisedVersion {
    package static func note(for key: Bytes, after revision: Revision) -> PutRequest {
        PutRequest(key: noteKey(key), value: Bytes("\(revision.rawValue)".utf8))
    }

    /// It has only a hash of the key, because it outlasts an expunge.
    static func noteKey(_ key: Bytes) -> Bytes {
        Bytes("$fence/version/\(String(fingerprint(key), radix: 16))".utf8)
    }

    /// The version that a number stands for, with its own revision; nil if there is none.
    static func find(_ key: Bytes, _ number: Revision, in reader: RecordReader) throws
        -> RecordVersion?
    {
        guard let note = try firstVersion(of: noteKey(key), after: number, in: reader)?.content,
            let start = Int64(String(decoding: note.value, as: UTF8.self)), start < number.rawValue,
            let version = try reader.history(of: key, limit: 1, before: note.modRevision.next)
                .first,
            version.modRevision == note.modRevision
        else { return nil }
        return version
    }

    /// A binary search, because a history is read from the newest version on.
    private static func firstVersion(of key: Bytes, after start: Revision, in reader: RecordReader)
        throws -> RecordVersion?
    {
        guard var found = try reader.history(of: key, limit: 1).first, found.modRevision > start
        else { return nil }
        // The key has no version above `start` and up to `low`.
        var low: Int64 = start.rawValue
        while found.modRevision.rawValue - low > 1 {
            let middle: Int64 = low + (found.modRevision.rawValue - low) / 2
            if let older = try reader.history(of: key, limit: 1, before: Revision(middle + 1))
                .first, older.modRevision > start
            {
                found = older
            } else {
                low = middle
            }
        }
        return found
    }

    /// A vread returns the `versionId` that it was asked for (FHIR R4 "RESTful API", vread).
    fileprivate static func renumbered(_ version: RecordVersion, as number: Revision)
        -> RecordVersion
    {
        guard var record = version.content else { return version }
        if ReferenceResolver.mayHaveOwnVersion(record.value), record.matchesChecksum,
            var tree = (try? JSONParser.parse(record.value))?.object
        {
            ReferenceResolver.fillOwnVersion(&tree, "\(record.modRevision)")
            (record.value, record.checksum) = (JSONValue.object(tree).serialized(), nil)
        }
        record.modRevision = number
        record.createRevision = min(record.createRevision, number)
        var shown: RecordVersion = version
        shown.kind = .put(record)
        return shown
    }
}

extension SearchView {
    /// For a number that is not one of the key's revisions: the `PromisedVersion`, whose record has that number. nil if
    /// there is none, or it is outside the confinement.
    ///
    /// - Parameter unanswered: that of `partitions` before the revision was looked up.
    package func promisedVersion(of key: Bytes, _ number: Revision, after unanswered: Int = 0)
        throws -> (
            partition: Int, version: RecordVersion
        )?
    {
        // With lookups outstanding, the number may yet turn out to be a revision of the key.
        guard partitions?.unanswered == unanswered,
            let partition = try location(of: key)?.partition,
            let note = try ask(partition, .version(PromisedVersion.noteKey(key), before: nil))?
                .versions.first,
            note.modRevision > number,
            let found = try ask(partition, .promised(key, number))?.versions.first, try shows(found)
        else { return nil }
        return (partition, PromisedVersion.renumbered(found, as: number))
    }
}
