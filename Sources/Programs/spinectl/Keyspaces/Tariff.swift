import ArgumentParser
import WireProtocol

/// An estimate for one month. A part is nil if the operator gave no figures for it.
struct Charge: Encodable {
    /// In the currency of the prices.
    var costPerMonth: Double?
    var kgCo2ePerMonth: Double?

    func subtracting(_ other: Charge) -> Charge {
        Charge(
            costPerMonth: costPerMonth.map { max(0, $0 - (other.costPerMonth ?? 0)) },
            kgCo2ePerMonth: kgCo2ePerMonth.map { max(0, $0 - (other.kgCo2ePerMonth ?? 0)) })
    }
}

/// Turns resources into cost and emissions (docs/operations/capacity.md).
struct Tariff {
    private static let hoursPerMonth = 730.0

    var nodeHourPrice: Double?
    var gibMonthPrice: Double?
    var nodeWatts: Double?
    /// In grams of CO2e per kWh, for the zone of every member.
    var intensities: [String: Double]

    /// The whole machine and its file system.
    func charge(of member: Spine_V1_MemberCapacity) -> Charge {
        charge(nodes: 1, bytes: member.diskTotalBytes, zone: member.zone)
    }

    /// The replica's share of the machine's cores, and its bytes.
    func charge(of replica: Spine_V1_ReplicaCapacity, on member: Spine_V1_MemberCapacity) -> Charge
    {
        let cores = max(member.cpu.capacity, member.cpu.used)
        return charge(
            nodes: cores > 0 ? replica.cores / cores : 0, bytes: replica.bytes, zone: member.zone)
    }

    func sum(_ charges: [Charge]) -> Charge {
        charges.reduce(charge(nodes: 0, bytes: 0, zone: "")) { sum, next in
            Charge(
                costPerMonth: sum.costPerMonth.map { $0 + (next.costPerMonth ?? 0) },
                kgCo2ePerMonth: sum.kgCo2ePerMonth.map { $0 + (next.kgCo2ePerMonth ?? 0) })
        }
    }

    private func charge(nodes: Double, bytes: UInt64, zone: String) -> Charge {
        let (hours, gib) = (nodes * Self.hoursPerMonth, Double(bytes) / Double(1 << 30))
        let cost = hours * (nodeHourPrice ?? 0) + gib * (gibMonthPrice ?? 0)
        return Charge(
            costPerMonth: nodeHourPrice == nil && gibMonthPrice == nil ? nil : cost,
            kgCo2ePerMonth: nodeWatts.map { hours * $0 / 1000 * (intensities[zone] ?? 0) / 1000 })
    }
}

struct TariffOptions: ParsableArguments {
    private static let amountMax = 1e9

    @Option(help: ArgumentHelp("The price of one machine for an hour.", valueName: "price"))
    var nodeHourPrice: String?
    @Option(help: ArgumentHelp("The price of one GiB of disk for a month.", valueName: "price"))
    var gibMonthPrice: String?
    @Option(
        help: ArgumentHelp(
            "The average power of one machine, with its disks and cooling.", valueName: "watts"))
    var nodeWatts: String?
    @Option(
        help: ArgumentHelp(
            "Grams of CO2e per kWh. Repeat it with ZONE= for zones that differ.",
            valueName: "[zone=]grams"))
    var carbonIntensity: [String] = []

    func validate() throws {
        _ = try parsed()
        guard (nodeWatts == nil) == carbonIntensity.isEmpty else {
            throw ValidationError("--node-watts and --carbon-intensity must be given together")
        }
    }

    /// nil if no figure was given.
    func tariff(for members: [Spine_V1_MemberCapacity]) throws -> Tariff? {
        var (tariff, otherwise) = try parsed()
        let zones = Set(members.map(\.zone))
        if let unknown = tariff.intensities.keys.sorted().first(where: { !zones.contains($0) }) {
            throw ValidationError(
                "--carbon-intensity: no member is in zone '\(printable(unknown))'")
        }
        for zone in zones.sorted() where nodeWatts != nil && tariff.intensities[zone] == nil {
            guard let otherwise else {
                throw ValidationError(
                    "--carbon-intensity: zone '\(printable(zone))' has no figure; give one for it, or one without a zone"
                )
            }
            tariff.intensities[zone] = otherwise
        }
        return (nodeHourPrice ?? gibMonthPrice ?? nodeWatts) == nil ? nil : tariff
    }

    /// - Returns: also the intensity of the zones that are not named.
    private func parsed() throws -> (Tariff, Double?) {
        var intensities: [String?: Double] = [:]
        for word in carbonIntensity {
            let separator = word.lastIndex(of: "=")
            let zone = separator.map { String(word[..<$0]) }
            let text = separator.map { String(word[word.index(after: $0)...]) } ?? word
            let grams = try Self.amount(text, "--carbon-intensity")
            guard intensities.updateValue(grams, forKey: zone) == nil else {
                throw ValidationError(
                    "--carbon-intensity is given twice "
                        + (zone.map { "for zone '\(printable($0))'" } ?? "without a zone"))
            }
        }
        let tariff = Tariff(
            nodeHourPrice: try nodeHourPrice.map { try Self.amount($0, "--node-hour-price") },
            gibMonthPrice: try gibMonthPrice.map { try Self.amount($0, "--gib-month-price") },
            nodeWatts: try nodeWatts.map { try Self.amount($0, "--node-watts") },
            intensities: Dictionary(
                uniqueKeysWithValues: intensities.compactMap { zone, grams in
                    zone.map { ($0, grams) }
                }))
        return (tariff, intensities[String?.none])
    }

    private static func amount(_ text: String, _ flag: String) throws -> Double {
        guard text.utf8.allSatisfy({ $0 == 0x2E || 0x30...0x39 ~= $0 }), let value = Double(text),
            value <= amountMax
        else {
            throw ValidationError(
                "\(flag) takes a number from 0 to 1000000000 such as 0.25, without a unit or comma, not '\(printable(text))'"
            )
        }
        return value
    }
}
