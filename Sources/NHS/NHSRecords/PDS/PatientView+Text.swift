import FHIRSearch
import FHIRValidation
import JSON

/// Splices the view of an unrestricted patient from the stored text.
///
/// It decides only whether a member is shown as it is stored. Any other member is parsed and left to `resource`.
extension PatientView {
    /// How `resource` derives a member of the view from the stored member of the same name.
    private enum Rule {
        case list(PatientList)
        case pruned(Shape)
        case string
        /// It is converted, or depends on another member that has this rule.
        case computed

        func keeps(_ value: CompactJSON.Value) -> Bool {
            switch self {
            case .list(let list): list.isShownAsStored(value)
            case .pruned(let shape): shape.keeps(value)
            case .string: value.isString
            case .computed: false
            }
        }

        /// How much of a member's retrieved view a search shows.
        func share(of value: CompactJSON.Value) -> Share {
            func ifEach(_ isShown: (CompactJSON.Value) -> Bool) -> Share {
                value.allSatisfy(isShown) ? .all : .unknown
            }
            switch self {
            case .list(.name): return ifEach { $0["use"]?.isString("usual") == true }
            case .list(.address): return ifEach { $0["use"]?.isString("home") == true }
            case .list(.telecom): return ifEach { $0["period"]?["end"] == nil }
            case .list(.extension):
                let url: String = PatientShapes.deathNotification
                let hasNotice: Bool = value.contains { $0["url"]?.isString(url) == true }
                return hasNotice ? .unknown : .nothing
            default: return value.isNamed("managingOrganization") ? .nothing : .all
            }
        }
    }

    private enum Share { case all, nothing, unknown }

    /// The members that follow `meta` in a view, in their order.
    private static let fields: [(name: String, rule: Rule)] = [
        ("name", .list(.name)), ("gender", .pruned(PatientShapes.gender)), ("birthDate", .string),
        ("multipleBirthInteger", .pruned(PatientShapes.birthOrder)),
        ("deceasedDateTime", .computed), ("deceasedBoolean", .computed),
        ("address", .list(.address)), ("telecom", .list(.telecom)), ("contact", .list(.contact)),
        ("generalPractitioner", .list(.generalPractitioner)),
        ("managingOrganization", .pruned(PatientShapes.organisation)),
        ("extension", .list(.extension)),
    ]

    private static let identifierStart: [UInt8] = Array(
        #","identifier":[{"system":"\#(NHSNumber.system)","value":"#.utf8)
    private static let metaEnd: [UInt8] =
        Array(#"","security":"#.utf8) + unrestrictedSecurity.serialized() + Array("}".utf8)

    /// The bytes of `resource(_:version:confidentiality:for:)` for an unrestricted patient; nil if the Patient has no
    /// id.
    package static func text(
        ofUnrestricted stored: CompactJSON, version: Int64, for detail: Detail = .retrieval
    ) -> [UInt8]? {
        withUnsafeTemporaryAllocation(of: CompactJSON.Value?.self, capacity: fields.count) {
            copied in
            copied.initialize(repeating: nil)
            return stored.read { text(ofUnrestricted: $0, version: version, detail, copied) }
        }
    }

    /// - Parameter copied: receives, for each field, the member that is shown as it is stored.
    private static func text(
        ofUnrestricted patient: CompactJSON.Value, version: Int64, _ detail: Detail,
        _ copied: UnsafeMutableBufferPointer<CompactJSON.Value?>
    ) -> [UInt8]? {
        guard let id = patient["id"] else { return nil }
        let identifier: CompactJSON.Value? = plainIdentifier(id, of: patient)
        var changed: [String] = identifier == nil ? ["id", "identifier"] : []
        let fields: [(name: String, rule: Rule)] = fields
        for member in patient {
            var index: Int = 0
            while index < fields.count, !member.isNamed(fields[index].name) { index += 1 }
            guard index < fields.count else { continue }
            let share: Share = detail == .retrieval ? .all : fields[index].rule.share(of: member)
            if share == .nothing { continue }
            if share == .all, fields[index].rule.keeps(member) {
                copied[index] = member
            } else {
                changed.append(fields[index].name)
            }
        }
        let others: JSONValue? =
            changed.isEmpty
            ? nil
            : resource(
                patient.parsed(members: changed), version: version, confidentiality: .unrestricted,
                for: detail)

        var text: [UInt8] = []
        text.reserveCapacity(patient.bytes.count + 256)
        text.append(#"{"resourceType":"Patient","id":"#)
        text += id.bytes
        if let identifier {
            text += identifierStart
            text += id.bytes
            if let parts = identifier["extension"] { text.append(member: parts) }
            text.append("}]")
        } else if let others {
            text.append(member: "identifier", of: others)
        }
        text.append(#","meta":{"versionId":""#)
        text.append(String(version))
        text += metaEnd
        for index in fields.indices {
            if let value = copied[index] {
                text.append(member: value)
            } else if let others {
                text.append(member: fields[index].name, of: others)
            }
        }
        text.append(UInt8(ascii: "}"))
        return text
    }

    /// The identifier with the patient's own NHS number; nil unless its extensions are shown as they are stored.
    private static func plainIdentifier(_ id: CompactJSON.Value, of patient: CompactJSON.Value)
        -> CompactJSON.Value?
    {
        guard let all = patient["identifier"], all.isArray,
            let own = all.first(where: { $0["system"]?.isString(NHSNumber.system) == true }),
            own["value"]?.bytes.elementsEqual(id.bytes) == true,
            own["extension"].map(PatientShapes.identifierExtensions.keeps) != false
        else { return nil }
        return own
    }
}

extension PatientList {
    /// True only if `forEachItem` would pass every item on unchanged and in its stored order.
    ///
    /// An item that fits its shape has none of the elements that `adapted` acts on, and its `use` is required wherever
    /// another item could stand in for the main one.
    fileprivate func isShownAsStored(_ items: CompactJSON.Value) -> Bool {
        guard items.isArray else { return false }
        let (shape, key, main): (Shape, String, String?) = (shape, key, mainUse)
        var (count, hasOthers): (Int, Bool) = (0, false)
        for item in items {
            guard count < countMax, shape.keeps(item), let own = item[key] else { return false }
            for earlier in items.prefix(count)
            where earlier[key]?.bytes.elementsEqual(own.bytes) == true {
                return false
            }
            if let main {
                let isMain: Bool = item["use"]?.isString(main) == true
                if isMain, hasOthers { return false }
                hasOthers = !isMain
            }
            count += 1
        }
        return count > 0
    }
}

extension [UInt8] {
    fileprivate mutating func append(_ text: String) {
        var text: String = text
        text.withUTF8 { self += $0 }
    }

    fileprivate mutating func append(member: CompactJSON.Value) {
        append(UInt8(ascii: ","))
        self += member.memberBytes
    }

    /// Appends nothing if the object has no such member.
    fileprivate mutating func append(member name: String, of object: JSONValue) {
        guard let value = object[name] else { return }
        append(",\"")
        append(name)
        append("\":")
        value.write(into: &self)
    }
}
