import ArgumentParser
import Foundation
import SpineClient
import WireProtocol

/// RPC: `spine.v1.Capacity/Get`.
struct CapacityCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "capacity",
        abstract: "Estimate headroom, nodes needed and keyspace costs.",
        discussion: """
            Rates are averages over the last minute. Costs and emissions are estimates for a month \
            of 730 hours at this load, from the figures that you give.
            """,
        examples: ["spinectl capacity --target 50 --node-hour-price 0.40 --gib-month-price 0.09"])

    @OptionGroup var connection: ConnectionOptions
    @OptionGroup var output: OutputOptions
    @Option(help: ArgumentHelp("The utilisation to plan for. (default: 70)", valueName: "percent"))
    var target: Int?
    @OptionGroup var tariff: TariffOptions

    func validate() throws {
        guard 1...100 ~= target ?? 100 else {
            throw ValidationError("--target is a whole percentage from 1 to 100")
        }
        guard connection.namedKeyspace == nil else {
            throw ValidationError("capacity describes all keyspaces; leave out --keyspace")
        }
    }

    func run() async throws {
        try await connection.run(keyspace: "default") { client in
            let response = try await client.capacity(targetPercent: UInt32(target ?? 0))
            let report = CapacityReport(response, try tariff.tariff(for: response.members))
            guard output.output == .table else {
                return try output.print(columns: [], rows: [], json: report, inSnakeCase: true)
            }
            for table in [members(report), resources(report), keyspaces(report)] {
                try output.print(columns: [], rows: table + [[""]], json: report)
            }
            print(
                "The load needs \(report.nodesNeeded) nodes at \(report.targetPercent)% utilisation; the cluster has \(report.nodes)."
            )
            for warning in report.warnings { print("warning: \(warning)") }
        }
    }

    private func members(_ report: CapacityReport) -> [[String]] {
        let heading = [
            "MEMBER", "ZONE", "REPLICAS", "LEADERS", "DATA", "DISK FREE", "CORES USED", "CPU FREE",
            "APPLY FREE",
        ]
        return [heading]
            + report.members.map { member in
                let name = [printable(member.name.isEmpty ? member.id : member.name)]
                guard let disk = member.disk, let cpu = member.cpu, let apply = member.apply else {
                    return name + [printable(member.zone)] + heading.dropFirst(2).map { _ in "-" }
                }
                return name + [
                    printable(member.zone), "\(member.replicas ?? 0)", "\(member.leaders ?? 0)",
                    Self.size(disk.used),
                    "\(Self.size(disk.capacity - disk.used)) (\(Self.percent(disk.headroom)))",
                    "\(Self.number(cpu.used)) of \(Int(cpu.capacity))", Self.percent(cpu.headroom),
                    Self.percent(apply.headroom),
                ]
            }
    }

    private func resources(_ report: CapacityReport) -> [[String]] {
        func row(_ name: String, _ use: CapacityReport.Resource, _ shown: (Double) -> String)
            -> [String]
        {
            [
                name, shown(use.used), shown(use.capacity), Self.percent(use.headroom),
                Self.percent(use.headroomAfterZoneLoss), "\(use.nodesNeeded ?? 0)",
            ]
        }
        return [
            ["RESOURCE", "USED", "CAPACITY", "HEADROOM", "WITHOUT A ZONE", "NODES NEEDED"],
            row("disk", report.disk, Self.size), row("cores", report.cpu, Self.number),
            row("apply threads", report.apply, Self.number),
        ]
    }

    private func keyspaces(_ report: CapacityReport) -> [[String]] {
        func amounts(_ charge: Charge?) -> [String] {
            [charge?.costPerMonth, charge?.kgCo2ePerMonth].compactMap { $0.map(Self.number) }
        }
        let heading =
            ["KEYSPACE", "SHARDS", "SIZE", "ALL REPLICAS", "REQUESTS/S", "CORES"]
            + (report.total?.costPerMonth == nil ? [] : ["COST/MONTH"])
            + (report.total?.kgCo2ePerMonth == nil ? [] : ["KG CO2E/MONTH"])
        let rows = report.keyspaces.map { keyspace in
            [
                printable(keyspace.name), "\(keyspace.shards)", Self.size(Double(keyspace.bytes)),
                Self.size(Double(keyspace.replicatedBytes)),
                Self.number(keyspace.requestsPerSecond), Self.number(keyspace.cores),
            ] + amounts(keyspace.estimate)
        }
        let blank = [String](repeating: "", count: 5)
        let sums = [("(unallocated)", report.unallocated), ("(total)", report.total)].compactMap {
            name, charge in charge.map { [name] + blank + amounts($0) }
        }
        return [heading] + rows + sums
    }

    private static func number(_ value: Double) -> String { String(format: "%.2f", value) }

    private static func percent(_ share: Double?) -> String {
        share.map { String(format: "%.0f%%", $0 * 100) } ?? "-"
    }

    private static func size(_ bytes: Double) -> String {
        var (value, units) = (bytes, ["B", "KiB", "MiB", "GiB", "TiB", "PiB"][...])
        while value >= 1024, units.count > 1 { (value, units) = (value / 1024, units.dropFirst()) }
        return String(format: bytes < 1024 ? "%.0f " : "%.1f ", value) + units[units.startIndex]
    }
}
