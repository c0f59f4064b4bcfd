import TextFiles
import JSON
import NIOHTTP1
import SpineFHIR
import Synchronization
import Threading

/// Loads files into a server. One thread reads and groups the input, and several send it.
package final class Importer: Sendable {
    /// How a pass treats a reference to a resource that is not stored yet.
    private enum Pass {
        /// Defers the whole group, which saves splitting it.
        case first
        /// Splits the group, and defers only the units with such a reference.
        case retry
        /// Rejects these units.
        case last
    }

    /// A group ends before it exceeds this size, unless it has only one unit.
    private static let groupBytesMax = 1 << 20

    private let servers: Servers
    private let concurrency: Int
    private let groupSize: Int
    private let headers: HTTPHeaders
    private let notify: NoticeHandler
    private let progress: @Sendable (Int) -> Void
    private let count = Mutex(0)
    private let deferred = Mutex(DeferredUnits())

    /// The entries that the server has accepted so far.
    package var imported: Int { count.withLock { $0 } }

    /// - Parameter progress: called with `imported` after each accepted request.
    package init(
        servers: Servers, concurrency: Int, groupSize: Int, mergeOverride: String? = nil,
        notify: @escaping NoticeHandler,
        progress: @escaping @Sendable (Int) -> Void
    ) {
        self.servers = servers
        self.concurrency = concurrency
        self.groupSize = groupSize
        headers = HTTPHeaders(
            [("Prefer", "return=minimal")]
                + (mergeOverride.map { [("X-Merge-Override", $0)] } ?? []))
        self.notify = notify
        self.progress = progress
    }

    /// Blocks. Rejected input goes to `notify`; an error means that the import stopped early.
    package func run(_ paths: [String], encoding: TextFile.Encoding) throws {
        var hasWarned = false
        func versions(of name: String, for origin: Origin) throws -> [JSONValue] {
            let response = try servers.send(.GET, "\(name)/_history?_count=1000")
            switch response.status {
            case 200: return (response.json?["entry"]?.array ?? []).compactMap { $0["resource"] }
            // An entry with an invalid type is rejected when it is sent.
            case 400, 404, 410: return []
            // A token that may only write can import.
            case 403:
                if !hasWarned {
                    notify(
                        Notice(
                            .warning, origin,
                            "the token may not read histories, so bundles that were imported under an earlier scheme of ids are not recognised, and are stored again"
                        ))
                }
                hasWarned = true
                return []
            default:
                throw ToolError(
                    "cannot check whether \(origin.file) was imported before: \(response.cause)")
            }
        }
        try run(.first) { add in
            let newest = NewestVersions(notify: notify)
            var links = VersionedLinks(notify: notify)
            defer { links.finish() }
            try InputFiles.read(paths, encoding: encoding, notify: notify, takesLongBinaries: true)
            { [notify] outer in
                try outer.unwrap(notify: notify) { document in
                    let units = try ImportUnit.units(
                        of: document, versions: { try versions(of: $0, for: document.origin) },
                        notify: notify)
                    for unit in units where try newest.admit(unit) {
                        if let problem = try unit.missingContent() {
                            notify(Notice(.error, unit.origin, problem))
                            continue
                        }
                        try links.check(unit)
                        try add(unit)
                    }
                }
            }
        }
        var pass = Pass.retry
        while true {
            let units = deferred.withLock { units in
                defer { units = DeferredUnits() }
                return units
            }
            if units.isEmpty { return }
            let before = imported
            try run(pass) { add in try units.forEach(add) }
            if imported == before { pass = .last }
        }
    }

    private func run(
        _ pass: Pass, _ produce: (@escaping (ImportUnit) throws -> Void) throws -> Void
    )
        throws
    {
        let queue = ImportQueue()
        let senders = (0..<concurrency).map { _ in
            DedicatedThread(name: "import") { [self] in
                while let group = queue.pop() {
                    do { try send(group, pass) } catch { queue.failed(error) }
                    queue.finished(group)
                }
            }
        }
        var group: [ImportUnit] = []
        var targets: Set<String> = []
        var bytes = 0
        do {
            try produce { [groupSize] unit in
                if let last = group.last,
                    last.isAlone || unit.isAlone || group.count == groupSize
                        || bytes + unit.entries.count > Self.groupBytesMax
                        || !targets.isDisjoint(with: unit.targets)
                {
                    try queue.push(group)
                    (group, targets, bytes) = ([], [], 0)
                }
                group.append(unit)
                targets.formUnion(unit.targets)
                bytes += unit.entries.count
            }
            if !group.isEmpty { try queue.push(group) }
        } catch {
            queue.failed(error)
        }
        queue.close()
        for sender in senders { sender.join() }
        try queue.checkFailure()
    }

    private func send(_ all: [ImportUnit], _ pass: Pass) throws {
        let group = try deferred.withLock { deferred in
            var ready: [ImportUnit] = []
            for unit in all {
                if deferred.mayPrecede(unit) {
                    try deferred.append(unit)
                } else {
                    ready.append(unit)
                }
            }
            return ready
        }
        guard let first = group.first else { return }
        // A unit of this size is alone in its group.
        let bare: [UInt8]? = first.bareResource
        let isUpdate: Bool = bare != nil || first.binary != nil
        let response =
            try isUpdate
            ? servers.send(
                .PUT, first.targets[0], headers: headers, body: bare ?? [],
                chunks: first.binary?.chunks) : post(group)
        if response.isSuccess {
            let result: JSONValue? = response.json
            guard isUpdate || result?["type"] == "transaction-response" else {
                throw ToolError("the response is not a transaction-response Bundle; check --url")
            }
            for text in response.headers.warnings { notify(Notice(.warning, first.origin, text)) }
            ImportUnit.warnings(of: group, in: result?["entry"]?.array ?? []).forEach(notify)
            return accepted(group)
        }
        let issues = response.issues
        guard
            response.isRejection || response.status < 500 && issues.contains(where: Self.isOfEntry)
        else { throw ToolError("the server refused the import: \(response.cause)") }
        let isUnresolved = response.status != 404 && issues.contains { $0["code"] == "not-found" }
        if isUnresolved, pass == .first || pass == .retry && group.count == 1 {
            try deferred.withLock { for unit in group { try $0.append(unit) } }
        } else if group.count > 1 {
            try send(Array(group[..<(group.count / 2)]), pass)
            try send(Array(group[(group.count / 2)...]), pass)
        } else {
            notify(Self.rejection(of: first, response))
        }
    }

    private func post(_ group: [ImportUnit]) throws
        -> ServerResponse
    {
        var body = Array(#"{"resourceType":"Bundle","type":"transaction","entry":["#.utf8)
        for unit in group {
            body += unit.entries
            body.append(UInt8(ascii: ","))
        }
        body.removeLast()
        body += "]}".utf8
        return try servers.send(.POST, "", headers: headers, body: body)
    }

    private func accepted(_ units: [ImportUnit]) {
        count.withLock { count in
            count += units.reduce(0) { $0 + $1.targets.count }
            progress(count)
        }
    }

    private static func isOfEntry(_ issue: JSONValue) -> Bool {
        issue["expression"]?.array?.first?.string?.hasPrefix("Bundle.entry[") == true
    }

    private static func rejection(of unit: ImportUnit, _ response: ServerResponse) -> Notice {
        guard !unit.isTransaction else {
            return Notice(.error, unit.origin, "the transaction was not stored: \(response.cause)")
        }
        return Notice(.error, unit.origin, response.cause(ofEntry: 0, unit.targets[0]))
    }
}
