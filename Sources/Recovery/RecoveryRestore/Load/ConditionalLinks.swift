import FHIRCore
import Foundation
import JSON
import Primitives
import RecoveryRepository
import Synchronization

/// Resolves the conditional references of a first load against all of its input, by sorting them among the identifiers.
/// Their resources wait in a scratch file meanwhile, because the input may be a pipe.
///
/// Call `noteIdentifiers` and `postpone` from any threads, and then `resolve`.
package final class ConditionalLinks: Sendable {
    package struct Item: Sendable {
        package let resource: JSONValue
        package let type, id, file: String
        package let line: Int
        /// `Type/id` by the text of a conditional reference.
        package fileprivate(set) var resolved: [String: String] = [:]

        package init(_ resource: JSONValue, type: String, id: String, file: String, line: Int) {
            (self.resource, self.type, self.id, self.file, self.line) = (
                resource, type, id, file, line
            )
        }
    }

    /// It ends a key of `identifiers`, so the resources with a value sort before the links to it.
    private enum Use: UInt8 { case holder, link, linkInAnySystem }

    /// A position is the batch and the index in it, so that the output does not depend on the threads.
    private static let positionBytes = 12

    /// By type, value and `Use`: the system, then a holder's id, or a link's position and text.
    private let identifiers: SharedSorter
    /// By position: the item.
    private let waiting: SharedSorter
    private let hasWaiting = Atomic(false)
    private let scratch: String

    package init(scratch: String) {
        let lanes = min(1 + ProcessInfo.processInfo.activeProcessorCount / 2, 16)
        identifiers = SharedSorter(scratch: scratch, lanes: lanes, memoryBytes: 64 << 20)
        waiting = SharedSorter(scratch: scratch, lanes: lanes, memoryBytes: 64 << 20)
        self.scratch = scratch
    }

    /// Records the values of R4's search parameter `identifier`.
    package func noteIdentifiers(of items: [Item]) throws {
        var entries: [SharedSorter.Entry] = []
        for item in items {
            for element in [item.resource["identifier"], item.resource["masterIdentifier"]] {
                guard let element else { continue }
                for identifier in element.array ?? [element] {
                    guard let value = identifier["value"]?.string else { continue }
                    entries.append(
                        (
                            Self.fields([item.type, value]) + [Use.holder.rawValue],
                            Self.fields([identifier["system"]?.string ?? "", item.id])
                        ))
                }
            }
        }
        try identifiers.add(entries)
    }

    package func postpone(_ item: Item, for links: [IdentifierLink], batch: Int, index: Int) throws
    {
        var position = ByteWriter()
        position.writeBigEndian(UInt64(batch))
        position.writeBigEndian(UInt32(index))
        let header = Self.fields([item.type, item.id, item.file, String(item.line)])
        try waiting.add([(position.bytes, header + item.resource.serialized())])
        try identifiers.add(
            links.map { link in
                let use: Use = link.system == nil ? .linkInAnySystem : .link
                return (
                    Self.fields([link.type, link.value]) + [use.rawValue],
                    Self.fields([link.system ?? "", link.text]) + position.bytes
                )
            })
        hasWaiting.store(true, ordering: .relaxed)
    }

    /// - Parameter handle: receives, on several threads, each batch's postponed items whose links have one target each.
    package func resolve(
        _ reject: FirstLoad.Rejection, _ handle: @Sendable (_ batch: Int, [Item]) throws -> Void
    ) throws {
        guard hasWaiting.load(ordering: .relaxed) else { return }
        let (items, matches) = (try waiting.cursor(), try match().cursor())
        var next = try matches.next()
        var batches: [(number: Int, items: [Item])] = []
        while let (position, value) = try items.next() {
            var (key, fields) = (ByteReader(position), ByteReader(value))
            let batch = try key.readBigEndian(UInt64.self, "batch")
            let header = try (0..<4).map { _ in try Self.text(&fields) }
            var item = Item(
                try JSONParser.parse(value.suffix(fields.remaining)), type: header[0],
                id: header[1],
                file: header[2], line: Int(header[3]) ?? 0)
            var problem: String?
            while let found = next, found.key == position {
                var fields = ByteReader(found.value)
                let text = try Self.text(&fields)
                var targets: [String] = []
                while fields.remaining > 0 { targets.append(try Self.text(&fields)) }
                if targets.count == 1 {
                    item.resolved[text] = targets[0]
                } else {
                    let matched =
                        targets.isEmpty
                        ? "no resource" : "both " + targets.sorted().joined(separator: " and ")
                    problem =
                        "the conditional reference \(text.prefix(200)) matches \(matched) in the files"
                }
                next = try matches.next()
            }
            if let problem {
                try reject((item.file, item.line), problem)
                continue
            }
            if batches.last?.number != Int(batch) {
                if batches.count >= 2 * ProcessInfo.processInfo.activeProcessorCount {
                    try Self.run(batches, handle)
                    batches = []
                }
                batches.append((Int(batch), []))
            }
            batches[batches.count - 1].items.append(item)
        }
        try Self.run(batches, handle)
    }

    /// By position: a link's text, and at most two of its targets.
    private func match() throws -> ExternalSorter {
        let (matches, cursor) = (ExternalSorter(scratch: scratch), try identifiers.cursor())
        var current: ArraySlice<UInt8> = []
        // The ids by system; nil stands for any.
        var holders: [Bytes?: [String]] = [:]
        while let (key, value) = try cursor.next() {
            if key.dropLast() != current { (current, holders) = (key.dropLast(), [:]) }
            var (name, fields) = (ByteReader(key), ByteReader(value))
            let system = Bytes(try fields.readLengthPrefixed("system"))
            let text = try Self.text(&fields)
            guard key.last != Use.holder.rawValue else {
                for scope in [system, nil] {
                    let known = holders[scope] ?? []
                    if known.count < 2, !known.contains(text) { holders[scope] = known + [text] }
                }
                continue
            }
            let type = try Self.text(&name)
            let ids = holders[key.last == Use.link.rawValue ? system : nil] ?? []
            try matches.add(
                key: value.suffix(Self.positionBytes),
                value: Self.fields([text] + ids.map { "\(type)/\($0)" })[...])
        }
        return matches
    }

    private static func run(
        _ batches: [(number: Int, items: [Item])], _ handle: @Sendable (Int, [Item]) throws -> Void
    ) throws {
        let failure = Mutex<(any Error)?>(nil)
        DispatchQueue.concurrentPerform(iterations: batches.count) { index in
            do { try handle(batches[index].number, batches[index].items) } catch {
                failure.withLock { $0 = $0 ?? error }
            }
        }
        if let error = failure.withLock({ $0 }) { throw error }
    }

    private static func fields(_ texts: [String]) -> Bytes {
        var writer = ByteWriter(reserving: 96)
        for text in texts { writer.writeLengthPrefixed(text.utf8) }
        return writer.bytes
    }

    private static func text(_ reader: inout ByteReader) throws -> String {
        String(decoding: try reader.readLengthPrefixed("text"), as: UTF8.self)
    }
}
