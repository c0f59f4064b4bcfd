import FHIRCore
import JSON

/// The date of an order, and when its repeat issues are due. docs/reference/eps.md cites the sources.
extension Prescription {
    static let day: Int64 = Calendar.microsecondsPerDay / 1_000

    package struct Schedule: Equatable, Sendable {
        /// An issue reaches nominated downloads so long before it is due.
        static let leadDays = 7
        static let intervals = 1...366

        /// When the first issue is due.
        let start: Int64
        let intervalDays: Int
    }

    /// When the current issue reaches nominated downloads. A release by ID need not wait.
    package var downloadableFrom: Int64 {
        let number = currentIssue(at: validity.lowerBound).number
        guard let schedule, number > 1 else { return validity.lowerBound }
        let days: Int = (number - 1) * schedule.intervalDays - Schedule.leadDays
        let time: Int64 = schedule.start + Int64(days) * Self.day
        return min(max(time, validity.lowerBound), validity.upperBound)
    }

    /// Fills in the schedule of repeat dispensing.
    package func scheduled(by order: JSONValue, zone: LocalZone) -> Prescription {
        guard schedule == nil, issueCount > 1 else { return self }
        // The shortest supply decides, so that the patient runs out of no item.
        let supplies: [Int] = zip(items, requests(in: order)).filter { $0.0.issues > 1 }.map {
            Self.days(in: $0.1["dispenseRequest"]?["expectedSupplyDuration"])
        }
        let (dated, arrived) = (date(of: order, zone), zone.day(at: steps[0].time))
        // Otherwise an order that is accepted despite its age would have all its issues due at once.
        let first: Int = arrived < Self.months(6, afterDay: dated) ? dated : arrived
        var next = self
        next.schedule = Schedule(
            start: zone.start(ofDay: first), intervalDays: supplies.min() ?? 28)
        return next
    }

    /// When a pharmacy last reported a supply of an item in an earlier issue.
    package func lastSupply(of item: Int, before issue: Int) -> Int64? {
        for number in (1..<issue).reversed() {
            let standing = notifications(of: number)
            let supply =
                standing.first { $0.items[item] == .dispensed }
                ?? standing.last { $0.items[item] == .partial }
            if let supply { return supply.time }
        }
        return nil
    }

    /// The day from which the law counts: that of the signature, or the start of the validity if that is later. If the
    /// order gives several dates for its writing, the earliest counts.
    ///
    /// - Parameter known: the result of `requests(in:)`, if the caller has it.
    func date(of order: JSONValue, requests known: [JSONValue]? = nil, _ zone: LocalZone) -> Int {
        let requests = known ?? requests(in: order)
        var written: Int = zone.day(at: steps[0].time)
        func include(_ dateTime: JSONValue?) {
            written = min(written, zone.day(of: dateTime) ?? .max)
        }
        for provenance in MessageReader(body: order).resources("Provenance") {
            for signature in provenance.items("signature") { include(signature["when"]) }
        }
        for request in requests { include(request["authoredOn"]) }
        return requests.compactMap {
            zone.day(of: $0["dispenseRequest"]?["validityPeriod"]?["start"])
        }
        .reduce(written, max)
    }

    /// The MedicationRequest of each item; null for one that the order lacks.
    func requests(in order: JSONValue) -> [JSONValue] {
        var found: [JSONValue] = Array(repeating: .null, count: items.count)
        // If several have one ID, the first counts.
        for request in MessageReader(body: order).resources("MedicationRequest").reversed() {
            if let item = index(of: request) { found[item] = request }
        }
        return found
    }

    /// The same date so many months later, or the last of that month. Days count from 1970.
    static func months(_ count: Int, afterDay start: Int) -> Int {
        let date = Calendar.date(daysSinceEpoch: start)
        let (years, month) = (date.month - 1 + count).quotientAndRemainder(dividingBy: 12)
        let year: Int = date.year + years
        let days = Calendar.daysSinceEpoch(
            year: year, month: month + 1,
            day: min(date.day, Calendar.days(inMonth: month + 1, of: year)))
        return min(days, Calendar.daysSinceEpoch(year: 9999, month: 12, day: 31))
    }

    /// The published schema has only days, and a default of 28.
    private static func days(in duration: JSONValue?) -> Int {
        guard let value = EPSTerms.decimal(duration?["value"]), value > 0 else { return 28 }
        let unit: Double =
            switch (duration?["code"] ?? duration?["unit"])?.string?.lowercased() {
            case "h", "hour", "hours": 1 / 24
            case "wk", "week", "weeks": 7
            case "mo", "month", "months": 30
            default: 1
            }
        return max(1, Int(min(value * unit, Double(Schedule.intervals.upperBound))))
    }
}

extension Prescription.Schedule {
    /// As the Task stores it.
    var text: String { "\(EPSTerms.instant(start).string ?? "") \(intervalDays)" }

    init?(text: String) {
        let fields = text.split(separator: " ")
        guard fields.count == 2, let start = DateInterval(fields[0]), let days = Int(fields[1]),
            Self.intervals.contains(days)
        else { return nil }
        self.init(start: start.lower / 1_000, intervalDays: days)
    }
}

/// Local days since 1970, and times in milliseconds.
extension LocalZone {
    func start(ofDay day: Int) -> Int64 {
        instant(ofLocal: Int64(day) * Calendar.microsecondsPerDay) / 1_000
    }

    func day(at time: Int64) -> Int {
        let utc = Int(max(0, time) / Prescription.day)
        return start(ofDay: utc + 1) <= time ? utc + 1 : start(ofDay: utc) <= time ? utc : utc - 1
    }

    func day(of dateTime: JSONValue?) -> Int? {
        dateTime?.string.flatMap { DateInterval($0, zone: self) }.map { day(at: $0.lower / 1_000) }
    }
}
