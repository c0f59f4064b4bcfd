import TextFiles
import Dispatch
import Foundation
import JSON
import Synchronization

/// Reads resources on one thread, and parses and handles them on all cores. The same input gives the same batches.
package final class ResourceBatches {
    /// A resource with a valid type and id.
    package struct Item {
        package let type, id, file: String
        package let line: Int
        package let resource: JSONValue
    }

    private enum Input: Sendable {
        case line(file: String, number: Int, text: [UInt8])
        case parsed(Document)
    }

    private final class Failure: Sendable {
        let first = Mutex<(any Error)?>(nil)

        func check() throws { if let error = first.withLock({ $0 }) { throw error } }
    }

    /// A batch ends at either limit.
    private static let countMax = 200, bytesMax = 1 << 20

    private let notify: NoticeHandler
    private let handle: @Sendable (Int, [Item]) throws -> Void
    private let slots = DispatchSemaphore(value: 2 * ProcessInfo.processInfo.activeProcessorCount)
    private let running = DispatchGroup()
    private let failure = Failure()
    private var batch: [Input] = []
    private var bytes = 0, number = 0

    /// The batches so far.
    package var count: Int { number }

    /// - Parameter handle: receives each batch with its number, from 0. An error ends the reading.
    package init(
        notify: @escaping NoticeHandler, handle: @escaping @Sendable (Int, [Item]) throws -> Void
    ) {
        (self.notify, self.handle) = (notify, handle)
    }

    /// Blocks until every batch has been handled.
    package func read(_ paths: [String], encoding: TextFile.Encoding) throws {
        do {
            defer { running.wait() }
            try InputFiles.read(
                paths, encoding: encoding, notify: notify,
                unparsed: { try self.add(.line(file: $0, number: $1, text: $2), bytes: $2.count) },
                { outer in
                    try outer.unwrap(notify: self.notify) {
                        try self.add(.parsed($0), bytes: $0.value.serialized().count)
                    }
                })
            try flush()
        }
        try failure.check()
    }

    private func add(_ input: Input, bytes count: Int) throws {
        batch.append(input)
        bytes += count
        if batch.count >= Self.countMax || bytes >= Self.bytesMax { try flush() }
    }

    private func flush() throws {
        try failure.check()
        slots.wait()
        DispatchQueue.global().async(group: running) {
            [batch, number, notify, handle, failure, slots] in
            do { try handle(number, try Self.items(of: batch, notify)) } catch {
                failure.first.withLock { $0 = $0 ?? error }
            }
            slots.signal()
        }
        (batch, bytes, number) = ([], 0, number + 1)
    }

    private static func items(of batch: [Input], _ notify: @escaping NoticeHandler) throws -> [Item]
    {
        var (items, log) = ([Item](), ExportLog())
        func take(_ read: DocumentReader.Item) {
            switch read {
            case .notice(let notice): notify(notice)
            case .document(let document):
                if log.takes(document, notify: notify) { return }
                do { items.append(try item(document)) } catch {
                    notify(Notice(.error, document.origin, "\(error)"))
                }
            }
        }
        for input in batch {
            switch input {
            case .parsed(let document): take(.document(document))
            case .line(let file, let number, let text):
                try DocumentReader(file: file, emit: take).parse(text, line: number)
            }
        }
        return items
    }

    private static func item(_ document: Document) throws -> Item {
        guard document.carrierType == nil, !SourceVersion.isDeletionMarker(document.value) else {
            throw ToolError(
                "a load takes single resources, not \(document.carrierType.map { "a \($0) Bundle" } ?? "a deletion"); use `spinectl fhir import` for it afterwards"
            )
        }
        // A search of the text is quicker than a walk through the resource.
        if document.lineText.isEmpty || document.lineText.contains(text: "_data"),
            let problem = AttachmentGaps.problem(of: document.value)
        {
            throw ToolError(problem)
        }
        let (type, id, resource) = try ImportUnit.identified(document.value)
        return Item(
            type: type, id: id, file: document.origin.file, line: document.origin.line ?? 1,
            resource: resource["id"] == nil ? resource.withID(id) : resource)
    }
}

extension Notice {
    package init(_ severity: Severity, file: String, line: Int, _ message: String) {
        self.init(severity, Origin(file: file, line: line), message)
    }
}
