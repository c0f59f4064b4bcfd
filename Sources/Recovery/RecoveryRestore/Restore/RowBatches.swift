import Primitives
import RecordModel
import RecordStore
import RecoveryRepository

/// Cuts a stream of rows into batches that end between keys.
package final class RowBatches {
    package typealias Batch = ShardLoader.Batch

    private let stream: any RowStream
    private let bytesTarget: Int
    private var rest: ArraySlice<UInt8> = []
    private var lower: Bytes?
    private var skipped: Bytes?

    /// - Parameter key: leave out the keys up to this one.
    init(_ stream: any RowStream, after key: Bytes?, bytesTarget: Int) {
        (self.stream, lower, skipped, self.bytesTarget) = (stream, key, key, bytesTarget)
    }

    package func next() async throws -> Batch? {
        var (pieces, bytes, last) = ([ArraySlice<UInt8>](), 0, Bytes())
        while true {
            if rest.isEmpty {
                guard let piece = try await stream.nextOfAnySize() else { break }
                rest = piece[...]
            }
            if let key = skipped {
                _ = try take { compareBytes($0, key[...]) <= 0 }
                if rest.isEmpty { continue }
                skipped = nil
            }
            guard bytes < bytesTarget else {
                pieces.append(try take { $0 == last[...] })
                if rest.isEmpty { continue } else { break }
            }
            var (reader, row) = (ByteReader(rest), rest[..<rest.startIndex])
            while reader.remaining > 0, bytes + rest.count - reader.remaining < bytesTarget {
                row = try reader.readLengthPrefixed("row")
            }
            guard !rest.isEmpty else { continue }
            var fields = ByteReader(row)
            last = Bytes(try fields.readLengthPrefixed("key"))
            pieces.append(rest.dropLast(reader.remaining))
            bytes += rest.count - reader.remaining
            rest = rest.suffix(reader.remaining)
        }
        guard bytes > 0 else { return nil }
        defer { lower = last }
        return Batch(pieces: pieces, lower: lower, upper: last)
    }

    /// Takes the leading rows whose keys fit.
    private func take(while fits: (ArraySlice<UInt8>) -> Bool) throws -> ArraySlice<UInt8> {
        let all = rest
        var ahead = rest
        while !ahead.isEmpty, fits(try RowView(taking: &ahead).key) { rest = ahead }
        return all[..<rest.startIndex]
    }

}
