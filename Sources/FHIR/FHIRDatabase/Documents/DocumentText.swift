import struct Foundation.Data
import FHIRCore
import FHIRSearch
import JSON
import ObjectStorage
import Primitives
import RecordModel
import ResourceLimits

/// Puts documents back into resources: `reserving` leaves a slot in each `data`, the caller encodes the result in any
/// format, and `text` fills the slots while it is read.
package struct DocumentSlots: Sendable {
    /// Random, so that no stored text has it. A slot is this, a position in `documents`, and a full stop.
    private let token: String = randomResourceID()
    private var documents: [NamedDocument] = []

    package init() {}

    package mutating func reserving(_ available: [NamedDocument], in value: JSONValue) -> JSONValue
    {
        let known = NamedDocument.byDigest(available)
        return DocumentMarker.rewriting(value) { element in
            guard let document = DocumentMarker.digest(in: element).flatMap({ known[$0] }) else {
                return element
            }
            documents.append(document)
            return DocumentMarker.filling(element, with: .string("\(token)\(documents.count - 1)."))
        }
    }

    package func text(_ encoded: Bytes) -> DocumentText {
        let (all, token) = (Data(encoded), Data(token.utf8))
        var (segments, start): ([DocumentText.Segment], Int) = ([], 0)
        while let slot = all.range(of: token, in: start..<all.count) {
            guard let end = encoded[slot.upperBound...].firstIndex(of: UInt8(ascii: ".")),
                let number = Int(String(decoding: encoded[slot.upperBound..<end], as: UTF8.self))
            else { preconditionFailure("an encoder has changed the text of a slot") }
            segments += [.bytes(encoded[start..<slot.lowerBound]), .base64(documents[number])]
            start = end + 1
        }
        return DocumentText(segments + [.bytes(encoded[start...])])
    }
}

/// Bytes of which some are fetched from the bucket as they are read.
package struct DocumentText: Sendable {
    enum Segment: Sendable {
        case bytes(ArraySlice<UInt8>)
        case content(NamedDocument, Range<Int>)
        case base64(NamedDocument)
    }

    private struct Reading: Sendable {
        let reader: DocumentReader
        var unsent: ArraySlice<UInt8> = []
        var remaining: Int
        var encoder = Base64Encoder()
    }

    /// With no more content than this, `begin` fetches everything, so that no error comes too late to be reported.
    package static let wholeBytesMax: Int = 16 << 20
    private static let pieceBytes: Int = 384 << 10

    package let count: Int
    /// Before any encoding.
    private let contentBytes: Int
    private var segments: ArraySlice<Segment>
    private var reading: Reading?

    init(_ segments: [Segment]) {
        var (count, content) = (0, 0)
        for segment in segments {
            switch segment {
            case .bytes(let bytes): count += bytes.count
            case .content(_, let range):
                (count, content) = (count + range.count, content + range.count)
            case .base64(let document):
                count += Base64Encoder.length(of: document.bytes)
                content += document.bytes
            }
        }
        (self.segments, self.count, contentBytes) = (segments[...], count, content)
    }

    package init(_ bytes: Bytes) { self.init([.bytes(bytes[...])]) }

    /// A range of one document as it is.
    package init(_ document: NamedDocument, range: Range<Int>) {
        self.init([.content(document, range)])
    }

    package var isSmall: Bool { contentBytes <= Self.wholeBytesMax }
    package var isAtEnd: Bool { segments.isEmpty }
    /// About the most that reading it holds.
    package var memoryBytes: Int {
        (isSmall ? count : 0) + min(2 * contentBytes, DocumentReader.memoryBytes)
    }

    /// All the bytes if it `isSmall`. Otherwise those up to the first of a document.
    package mutating func begin(_ db: Database) async throws(FHIRFailure) -> Bytes {
        var bytes: Bytes = []
        if isSmall { bytes.reserveCapacity(count) }
        while isSmall || reading == nil, let piece = try await next(db) { bytes += piece }
        return bytes
    }

    /// All the bytes, for code that examines the content.
    package func whole(_ db: Database) async throws(FHIRFailure) -> Bytes {
        // A chunk of lines may end with a resource of the largest size.
        let bytesMax: Int = 2 * Self.wholeBytesMax
        guard contentBytes <= bytesMax else {
            throw FHIRFailure(
                .brokenRule, .tooCostly,
                "The request would examine more than \(bytesMax) bytes of content in the document bucket. Leave 'data' out of it"
            )
        }
        // The buffer grows by doubling, and its user makes a copy.
        try await MemoryCharge.current?.take(3 * count)
        var (text, bytes): (DocumentText, Bytes) = (self, [])
        while let piece = try await text.next(db) { bytes += piece }
        return bytes
    }

    /// nil at the end.
    package mutating func next(_ db: Database) async throws(FHIRFailure) -> ArraySlice<UInt8>? {
        switch segments.first {
        case nil: return nil
        case .bytes(let bytes):
            segments.removeFirst()
            return bytes
        case .content(let document, let range):
            return try await piece(of: document, range, isEncoded: false, db)
        case .base64(let document):
            return try await piece(of: document, 0..<document.bytes, isEncoded: true, db)
        }
    }

    private mutating func piece(
        of document: NamedDocument, _ range: Range<Int>, isEncoded: Bool, _ db: Database
    ) async throws(FHIRFailure) -> ArraySlice<UInt8> {
        guard let settings = db.settings.documents else {
            throw FHIRFailure(
                .unavailable, .noStore,
                "The content of \(document.owner) is in a document bucket, and the setting document-bucket names none"
            )
        }
        var state: Reading
        do {
            state =
                try reading.take()
                ?? Reading(
                    reader: DocumentReader(
                        document.stored, range: range, from: settings.store.get()),
                    remaining: range.count)
            if state.unsent.isEmpty {
                // This releases the previous part.
                state.unsent = []
                state.unsent = try await state.reader.next() ?? []
            }
        } catch {
            throw db.failure(error, ofContentOf: document.owner)
        }
        let piece: ArraySlice<UInt8> = state.unsent.prefix(Self.pieceBytes)
        state.unsent = state.unsent.dropFirst(piece.count)
        state.remaining -= piece.count
        let isLast: Bool = state.remaining == 0
        let bytes: ArraySlice<UInt8> =
            isEncoded ? state.encoder.take(piece, isLast: isLast)[...] : piece
        if isLast { segments.removeFirst() } else { reading = state }
        return bytes
    }
}

extension Database {
    /// The value that `data` has without a bucket.
    func data(of document: NamedDocument) async throws(FHIRFailure) -> JSONValue {
        .string(
            String(decoding: try await DocumentText([.base64(document)]).whole(self), as: UTF8.self)
        )
    }

    /// The same for the documents of one version, by digest.
    package func data(of documents: [String: NamedDocument]) async throws(FHIRFailure)
        -> [String: JSONValue]
    {
        var contents: [String: JSONValue] = [:]
        for (digest, document) in documents { contents[digest] = try await data(of: document) }
        return contents
    }

    /// The lines of an export file with their content in place. The caller has been allowed these versions.
    ///
    /// - Parameter keepsMarkers: only removes their links.
    package func withDocuments(_ lines: Bytes, keepsMarkers: Bool = false) async throws(FHIRFailure)
        -> DocumentText
    {
        let marker = Data(DocumentMarker.url.utf8)
        guard Data(lines).range(of: marker) != nil else { return DocumentText(lines) }
        var (slots, output) = (DocumentSlots(), Bytes())
        for line in lines.split(separator: UInt8(ascii: "\n")) {
            var marked: JSONValue?
            if Data(line).range(of: marker) != nil {
                do { marked = try JSONParser.parse(Bytes(line)) } catch {
                    throw FHIRFailure(
                        .fault, .exception, "A resource with a document is not valid JSON: \(error)"
                    )
                }
            }
            if let resource = marked, keepsMarkers {
                DocumentMarker.unlinked(resource).write(into: &output)
            } else if let resource = marked,
                let type = resource["resourceType"]?.string, let id = resource["id"]?.string,
                let revision = resource["meta"]?["versionId"]?.string.flatMap(EntityTag.version)
            {
                let found = try await lastVersion(
                    of: KeptResource.key(type, id), before: revision.next)
                guard let record = found?.content, record.modRevision == revision else {
                    throw FHIRFailure(
                        .noLongerKept, .deleted,
                        "\(type)/\(id)/_history/\(revision) was erased during the export. Start another"
                    )
                }
                slots.reserving(NamedDocument.all(of: record), in: resource).write(into: &output)
            } else {
                output += line
            }
            output.append(UInt8(ascii: "\n"))
        }
        return slots.text(output)
    }
}
