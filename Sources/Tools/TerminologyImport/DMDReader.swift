import SNOMED

/// Turns the files of one dm+d release into the rows of an edition, as `DMDCode` describes it.
package struct DMDReader {
    package static let fileBytesMax: Int = 1 << 30

    private struct Entry: Equatable {
        var parents: [UInt64]
        /// The first is the display.
        var names: [String]
        var previousName: String?
        var isValid: Bool
    }

    private static let lookups: [String: DMDCode] = [
        "FORM": .form, "ROUTE": .route, "SUPPLIER": .supplier, "UNIT_OF_MEASURE": .unit,
    ]
    private static let names: [DMDCode: String] = [
        .vtm: "Virtual therapeutic moiety", .vmp: "Virtual medicinal product",
        .amp: "Actual medicinal product", .vmpp: "Virtual medicinal product pack",
        .ampp: "Actual medicinal product pack", .ingredient: "Ingredient", .form: "Form",
        .route: "Route", .supplier: "Supplier", .unit: "Unit of measure",
        .hasIngredient: "Has ingredient", .hasForm: "Has form", .hasRoute: "Has route",
        .hasSupplier: "Has supplier", .controlledDrugCategory: "Controlled drug category",
    ]

    private var dates: [DMDFile.Kind: Int] = [:]
    private var entries: [UInt64: Entry] = [:]
    private var attributes: [(source: UInt64, type: DMDCode, value: UInt64)] = []
    private var successors: [UInt64: Set<UInt64>] = [:]
    private var categoryNames: [Int: String] = [:]
    private var categories: [(vmp: UInt64, code: Int)] = []

    package init() {}

    package mutating func read(_ bytes: [UInt8], as file: DMDFile, path: String)
        throws(ReleaseError)
    {
        if file.kind.isRequired {
            if let other = dates.values.first, other != file.date {
                throw ReleaseError(
                    "\(path) is of dm+d \(file.date), and other files are of \(other); "
                        + "import one dm+d release at a time")
            }
            dates[file.kind] = file.date
        }
        try file.forEachRecord(in: bytes, path: path) { (record) throws(ReleaseError) in
            try add(record, from: file.kind)
        }
    }

    private mutating func add(_ record: DMDFile.Record, from kind: DMDFile.Kind)
        throws(ReleaseError)
    {
        switch (kind, record.name) {
        case (.vtm, "VTM"): try add(record, .vtm, id: "VTMID")
        case (.vmp, "VMP"):
            let parents: [String] = record.fields["VTMID"] == nil ? [] : ["VTMID"]
            try add(record, .vmp, id: "VPID", parents: parents)
        case (.amp, "AMP"):
            try add(record, .amp, id: "APID", parents: ["VPID"])
            try link(record, "APID", .hasSupplier)
        case (.vmpp, "VMPP"): try add(record, .vmpp, id: "VPPID", parents: ["VPID"])
        case (.ampp, "AMPP"): try add(record, .ampp, id: "APPID", parents: ["APID", "VPPID"])
        case (.ingredient, "ING"): try add(record, .ingredient, id: "ISID")
        case (.vmp, "VPI"): try link(record, "VPID", .hasIngredient)
        case (.vmp, "DFORM"): try link(record, "VPID", .hasForm)
        case (.vmp, "DROUTE"): try link(record, "VPID", .hasRoute)
        case (.vtmIngredient, "VTM_ING"): try link(record, "VTMID", .hasIngredient)
        case (.vmp, "CONTROL_INFO"):
            categories.append((try record.id("VPID"), try record.number("CATCD")))
        case (.lookup, "INFO") where record.parent == "CONTROL_DRUG_CATEGORY":
            categoryNames[try record.number("CD")] = try record.text("DESC")
        case (.lookup, "INFO"):
            if let code = Self.lookups[record.parent] { try add(record, code, id: "CD") }
        case (.history, _):
            successors[try record.id("IDPREVIOUS"), default: []].insert(try record.id("IDCURRENT"))
        default: break
        }
    }

    private mutating func add(
        _ record: DMDFile.Record, _ code: DMDCode, id field: String, parents: [String] = []
    ) throws(ReleaseError) {
        let id: UInt64 = try record.id(field)
        // An AMP's DESC names its supplier too, which distinguishes it from its VMP.
        let display: String = try record.text(record.fields["DESC"] == nil ? "NM" : "DESC")
        let others: [String] = ["NM", "ABBREVNM"].compactMap { record.fields[$0] }
        let invalid: Int = record.fields["INVALID"] == nil ? 0 : try record.number("INVALID")
        var entry = Entry(
            parents: [code.id] + (try parents.map(record.id)),
            names: [display] + others.filter { $0 != display },
            previousName: record.fields["NMPREV"] ?? record.fields["NM_PREV"],
            isValid: invalid != 1)
        // One identifier can be in two classes, such as a VTM and an ingredient.
        if let known = entries[id], known != entry {
            let pair: [Entry] = [known, entry].sorted {
                ($0.parents[0], $0.names[0]) < ($1.parents[0], $1.names[0])
            }
            entry = Entry(
                parents: Set(known.parents + entry.parents).sorted(),
                names: [pair[0].names[0]]
                    + Set(known.names + entry.names).subtracting([pair[0].names[0]]).sorted(),
                previousName: pair.compactMap(\.previousName).min(),
                isValid: known.isValid || entry.isValid)
        }
        entries[id] = entry
        if record.fields[field + "PREV"] != nil {
            successors[try record.id(field + "PREV"), default: []].insert(id)
        }
    }

    private mutating func link(_ record: DMDFile.Record, _ source: String, _ type: DMDCode)
        throws(ReleaseError)
    {
        attributes.append((try record.id(source), type, try record.id(type.rawValue)))
    }

    package func rows() throws(ReleaseError) -> EditionRows {
        for kind in DMDFile.Kind.allCases where kind.isRequired && dates[kind] == nil {
            throw ReleaseError("the dm+d release lacks its file f_\(kind.rawValue)2_….xml")
        }
        var rows = EditionRows()
        rows.date = dates[.vmp]
        let active = RowState(module: 0, effectiveTime: 0)
        let inactive = RowState(isActive: false, module: 0, effectiveTime: 0)
        for (code, name) in Self.names {
            rows.addConcept(code.id, state: active)
            rows.addDescription(concept: code.id, term: name, state: active)
        }
        for (id, entry) in entries {
            // An invalid entry keeps its parents, so that a search still finds records that use it.
            rows.addConcept(id, state: entry.isValid ? active : inactive)
            for name in entry.names { rows.addDescription(concept: id, term: name, state: active) }
            if let name = entry.previousName {
                rows.addDescription(concept: id, term: name, state: inactive)
            }
            for parent in entry.parents {
                rows.addRelationship(source: id, destination: parent, state: active)
            }
        }
        for (source, type, value) in attributes {
            rows.addRelationship(source: source, type: type.id, destination: value, state: active)
        }
        for (vmp, code) in categories where code != 0 {
            guard let name = categoryNames[code], ControlledDrugCategory.schedule(in: name) != nil
            else {
                throw ReleaseError(
                    "VMP \(vmp) has the controlled drug category \(code), for which dm+d's lookup "
                        + "file names no schedule")
            }
            rows.addRelationship(
                source: vmp, type: DMDCode.controlledDrugCategory.id, value: "\"\(name)\"",
                state: active)
        }
        for previous in successors.keys {
            let targets: [UInt64] = currentIDs(of: previous)
            if entries[previous] == nil, let name = targets.first.flatMap({ entries[$0]?.names[0] })
            {
                rows.addConcept(previous, state: inactive)
                rows.addDescription(concept: previous, term: name, state: active)
            } else if entries[previous]?.isValid != false {
                continue
            }
            for target in targets {
                rows.addMember(
                    of: SCTID.sameAs, component: previous,
                    fields: [("targetComponentId", .component(target))], state: active)
            }
        }
        return rows
    }

    /// Follows a previous identifier to the entries that have replaced it, through at most 64 others.
    private func currentIDs(of previous: UInt64) -> [UInt64] {
        var (seen, pending): (Set<UInt64>, [UInt64]) = ([previous], [previous])
        for _ in 0..<64 {
            guard let next = pending.popLast() else { break }
            pending += (successors[next] ?? []).sorted().filter {
                seen.insert($0).inserted && entries[$0]?.isValid != true
            }
        }
        return seen.filter { $0 != previous && entries[$0] != nil }.sorted()
    }
}

extension DMDFile.Record {
    fileprivate func text(_ field: String) throws(ReleaseError) -> String {
        guard let text = fields[field] else { throw ReleaseError("\(name) lacks \(field)") }
        return text
    }

    fileprivate func id(_ field: String) throws(ReleaseError) -> UInt64 {
        let text: String = try text(field)
        guard let id = SCTID.parse(text.utf8) else {
            throw ReleaseError(
                "\(field) is '\(text.prefix(40))', not an identifier of 6 to 18 digits")
        }
        return id
    }

    fileprivate func number(_ field: String) throws(ReleaseError) -> Int {
        let text: String = try text(field)
        guard let number = Int(text) else {
            throw ReleaseError("\(field) is '\(text.prefix(40))', not a number")
        }
        return number
    }
}
