import FHIRCore
import FHIRDatabase
import FHIRPath
import FHIRSchema
import FHIRSearch
import FHIRValidation
import Glibc
import JSON
import Primitives

/// Turns lines of resources into the text of a view's rows, in slices of bounded work.
struct Table: Sendable {
    /// A slice ends with the resource that reaches one of these.
    static let sliceBytes = 1 << 20
    private static let sliceSteps = 1_000_000

    let view: ViewDefinition
    var base: String
    var limit = Int.max
    /// False for resources that the request has sent, which need no id.
    var namesResources = false
    var lines: Bytes = [] {
        didSet {
            offset = 0
            patients.trim()
            codes.trim()
        }
    }
    var patients = TablePatients()
    var codes = TableCodes()
    private(set) var writer: TableWriter
    /// The bytes of all lines that have been evaluated.
    private(set) var bytesRead = 0
    private var offset = 0
    private var resourceCount = 0
    private var now: Temporal?

    init(
        _ view: ViewDefinition, format: TableFormat, hasHeader: Bool, listsRemovals: Bool,
        base: String
    ) {
        (self.view, self.base) = (view, base)
        writer = TableWriter(
            view, format: format, hasHeader: hasHeader, listsRemovals: listsRemovals)
    }

    var needsLines: Bool { offset >= lines.count }
    var unreadLines: Bytes { Bytes(lines.dropFirst(offset)) }
    var lacksLookups: Bool { !patients.missing.isEmpty || !codes.missing.isEmpty }
    var isFull: Bool { writer.rowCount >= limit }

    /// Sets `now()`, so that every download of one export has the same rows.
    mutating func setTime(_ microseconds: UInt64, zone: LocalZone) {
        let time = Int64(clamping: microseconds)
        let period = zone.periods.last { $0.start <= time / 1_000_000 } ?? zone.periods.first
        now = Temporal(
            microsecondsSinceEpoch: time, offsetMinutes: Int(period?.offsetSeconds ?? 0) / 60)
    }

    private var lineEnd: Int {
        lines.withUnsafeBytes { bytes in
            guard let start = bytes.baseAddress,
                let newline = memchr(start + offset, 0x0A, bytes.count - offset)
            else { return bytes.count }
            return UnsafeRawPointer(newline) - start
        }
    }

    /// If it then `lacksLookups`, the text and this state are to be discarded.
    mutating func nextSlice() throws -> Bytes {
        var (text, steps): (Bytes, Int) = ([], 0)
        var (patients, used): (TablePatients, [TablePatients.Names]) = (self.patients, [])
        var codes: TableCodes = self.codes
        defer { (self.patients, self.codes) = (patients, codes) }
        var environment = ViewEnvironment(base: base, now: now, isValid: PrimitiveFormat.accepts) {
            reference, isPseudonym in
            let names: TablePatients.Names = patients.names(for: reference)
            used.append(names)
            return isPseudonym ? names.pseudonym : names.number
        }
        environment.memberOf = { codes.isMember($0, of: $1) }
        while !needsLines, !isFull, text.count < Self.sliceBytes, steps < Self.sliceSteps {
            let end: Int = lineEnd
            let resource: JSONValue = try JSONParser.parse(lines[offset..<end])
            var name: String {
                namesResources
                    ? "\(view.resource.name)/\(resource["id"]?.string ?? "")"
                    : "resource[\(resourceCount)]"
            }
            do {
                used = []
                // Only the line for a removal has no id. It is a Bundle, on which the view must not run.
                let removed: JSONValue? = writer.listsRemovals ? Self.removedID(resource) : nil
                try writer.write(removalOf: removed ?? resource["id"] ?? .null, into: &text)
                let rows = try view.rows(of: removed == nil ? resource : .null, in: environment)
                if namesResources, rows.count > 0, let plain = Self.withoutMarks(resource) {
                    let same = try view.rows(of: plain, in: environment)
                    guard same.cells != rows.cells else { throw Self.hiddenMark(on: name) }
                    steps += same.steps
                }
                if patients.key != nil, let tree = resource.object,
                    TablePatients.revealNumber(rows.cells, of: tree, used: used)
                {
                    throw FHIRFailure(
                        422, .businessRule,
                        "The request has a key for pseudonyms, but a row of \(name) would show an NHS number. "
                            + "Remove the column that has it, which may be an id or a reference")
                }
                try writer.write(rows, limit: limit, into: &text)
                steps += rows.steps
            } catch _ where !patients.missing.isEmpty || !codes.missing.isEmpty {
                // The lack may be the cause. The failure may also have used up a resource's budget.
                steps += Self.sliceSteps / 100
            } catch let error as ViewError {
                throw FHIRFailure(
                    422, error.isLimit ? .tooCostly : .processing,
                    "The view failed on \(name): \(error)")
            }
            bytesRead += end - offset
            (offset, resourceCount) = (end + 1, resourceCount + 1)
        }
        return text
    }

    private static func removedID(_ line: JSONValue) -> JSONValue? {
        guard line["id"] == nil, let url = line["entry"]?.array?.first?["request"]?["url"]?.string
        else { return nil }
        return ResourceKey(Bytes(url.utf8)).map { .string($0.id) }
    }

    /// nil unless a read has tagged the resource as doubtful.
    private static func withoutMarks(_ resource: JSONValue) -> JSONValue? {
        guard let meta = resource["meta"], let tags = meta["tag"]?.array else { return nil }
        let others: [JSONValue] = tags.filter { $0["system"]?.string != RecoveryHold.tagSystem }
        guard others.count < tags.count, var tree = resource.object, var kept = meta.object else {
            return nil
        }
        kept["tag"] = others.isEmpty ? .none : .some(.array(others))
        tree["meta"] = .object(kept)
        return .object(tree)
    }

    private static func hiddenMark(on name: String) -> FHIRFailure {
        FHIRFailure(
            422, .businessRule,
            "\(name) may be out of date or about another person, and its rows would not show that. Add a column with the path "
                + "meta.tag.where(system = '\(RecoveryHold.tagSystem)').code.join(' '), or leave such resources out with where"
        )
    }
}
