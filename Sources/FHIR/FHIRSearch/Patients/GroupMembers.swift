import FHIRCore
import JSON

/// The patients who are in a Group at one time.
package struct GroupMembers: Sendable {
    package private(set) var patients: Set<String> = []
    /// Tells of members that may stand for patients, and are left out.
    package var warning: String?

    /// - Parameter time: microseconds since 1970; nil disregards periods (`ExportJob.usesPeriods`).
    package init(of group: Resource, at time: Int64?, in view: SearchView) throws {
        var unclear: [Int] = []
        for (index, member) in (group.tree["member"]?.array ?? []).enumerated()
        where member["inactive"] != true {
            if let time, let period = member["period"] {
                let isCurrent = Self.contains(period, time, view.zone)
                if isCurrent == nil { unclear.append(index) }
                guard isCurrent == true else { continue }
            }
            let entity = member["entity"] ?? .null
            let named = try view.patientRecords.patients(named: entity)
            patients.formUnion(named)
            if let target = view.patientRecords.localTarget(ofReference: entity) {
                if target.type == "Group" { unclear.append(index) }
            } else if try !named.contains(where: { try Self.isVisible($0, in: view) }) {
                unclear.append(index)
            }
        }
        if let first = unclear.first {
            warning =
                "This result leaves out \(unclear.count) of the Group's members, starting with member[\(first)]. "
                + "Each is a Group, has an invalid period, or names no Patient here that you may read"
        } else if group.tree["actual"] == false {
            warning =
                "The Group only describes its members, and its characteristics are not evaluated"
        }
    }

    /// The warning must not show whether a hidden Patient has an NHS number.
    private static func isVisible(_ id: String, in view: SearchView) throws -> Bool {
        try !view.isConfined("Patient")
            || view.resource(LocalReference(type: "Patient", id: id).key) != nil
    }

    /// Both ends are inclusive, at their own precision. nil if the period cannot be read.
    private static func contains(_ period: JSONValue, _ time: Int64, _ zone: LocalZone) -> Bool? {
        func bound(_ name: String) -> DateInterval? {
            guard let value = period[name] else { return DateInterval(lower: .min, upper: .max) }
            return value.string.flatMap { DateInterval($0, zone: zone) }
        }
        guard period.object != nil, let start = bound("start"), let end = bound("end") else {
            return nil
        }
        return start.lower <= time && time < end.upper
    }
}
