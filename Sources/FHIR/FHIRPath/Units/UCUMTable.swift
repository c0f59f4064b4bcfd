/// The unit symbols, written from their definitions: the SI brochure, the international yard and
/// pound of 1959, and the US and imperial gallons.
///
/// An entry is `symbol=unit` or `symbol=factor:unit` and may use the entries before it. A symbol
/// alone is a base unit. A leading `+` marks a symbol that takes prefixes.
enum UCUMTable {
    private static let si = """
        +m +s +g +rad +K +C +cd 10*=10 10^=10 [pi]=3.14159265358979323846264338327950288:1
        %=1/100 [ppth]=10*-3 [ppm]=10*-6 [ppb]=10*-9 [pptr]=10*-12
        +mol=6.02214076e23:1 +sr=rad2 +Hz=/s +N=kg.m/s2 +Pa=N/m2 +J=N.m +W=J/s +A=C/s +V=W/A
        +F=C/V +Ohm=V/A +S=A/V +Wb=V.s +T=Wb/m2 +H=Wb/A +lm=cd.sr +lx=lm/m2 +Bq=/s +Gy=J/kg
        +Sv=J/kg +kat=mol/s
        deg=[pi].rad/180 gon=[pi].rad/200 '=deg/60 ''=deg/3600 circ=360.deg sph=4.[pi].sr
        +l=dm3 +L=dm3 +ar=100.m2 +t=1000.kg +bar=100.kPa +st=m3 Ao=10*-10.m b=10*-28.m2
        min=60.s h=60.min d=24.h wk=7.d a_j=365.25:d a_g=365.2425:d a_t=365.24219:d a=a_j
        mo_j=a_j/12 mo_g=a_g/12 mo_s=29.53059:d mo=mo_j
        +[c]=299792458.m/s +[h]=6.62607015e-34:J.s +[k]=1.380649e-23:J/K +[e]=1.602176634e-19:C
        +[g]=9.80665:m/s2 +eV=[e].V +u=1.66053906660e-27:kg +[ly]=[c].a_j
        +gf=g.[g] atm=101325.Pa att=kgf/cm2 +mho=S
        +Gal=cm/s2 +dyn=10*-5.N +erg=10*-7.J +P=dPa.s +St=cm2/s +G=10*-4.T +Mx=10*-8.Wb +Bi=10.A
        +Ci=37.GBq +R=2.58e-4:C/kg +RAD=cGy +REM=cSv
        +cal_th=4.184:J +cal_IT=4.1868:J +cal=cal_th [Cal]=kcal
        +bit=1 +By=8.bit +Bd=/s +tex=g/km [car_m]=200.mg
        """

    private static let customary = """
        [in_i]=25.4:mm [ft_i]=12.[in_i] [yd_i]=3.[ft_i] [mi_i]=1760.[yd_i] [fth_i]=2.[yd_i]
        [mil_i]=[in_i]/1000 [hd_i]=4.[in_i] [nmi_i]=1852.m [kn_i]=[nmi_i]/h
        [sin_i]=[in_i]2 [sft_i]=[ft_i]2 [syd_i]=[yd_i]2 [cin_i]=[in_i]3 [cft_i]=[ft_i]3
        [cyd_i]=[yd_i]3
        [ft_us]=1200.m/3937 [in_us]=[ft_us]/12 [yd_us]=3.[ft_us] [mi_us]=5280.[ft_us]
        [rd_us]=16.5:[ft_us] [fur_us]=660.[ft_us] [acr_us]=43560.[ft_us]2
        [lb_av]=453.59237:g [gr]=[lb_av]/7000 [oz_av]=[lb_av]/16 [dr_av]=[lb_av]/256
        [stone_av]=14.[lb_av] [scwt_av]=100.[lb_av] [lcwt_av]=112.[lb_av] [ston_av]=2000.[lb_av]
        [lton_av]=2240.[lb_av] [pwt_tr]=24.[gr] [oz_tr]=480.[gr] [lb_tr]=5760.[gr]
        [sc_ap]=20.[gr] [dr_ap]=60.[gr] [oz_ap]=480.[gr] [lb_ap]=5760.[gr] [oz_m]=28.g
        [gal_us]=231.[cin_i] [qt_us]=[gal_us]/4 [pt_us]=[gal_us]/8 [cup_us]=[gal_us]/16
        [gil_us]=[gal_us]/32 [foz_us]=[gal_us]/128 [tbs_us]=[foz_us]/2 [tsp_us]=[foz_us]/6
        [fdr_us]=[foz_us]/8 [min_us]=[foz_us]/480 [bbl_us]=42.[gal_us]
        [gal_br]=4.54609:L [qt_br]=[gal_br]/4 [pt_br]=[gal_br]/8 [gil_br]=[gal_br]/32
        [foz_br]=[gal_br]/160 [fdr_br]=[foz_br]/8 [min_br]=[foz_br]/480
        [tsp_m]=5.mL [tbs_m]=15.mL [foz_m]=30.mL [cup_m]=240.mL
        [lbf_av]=[lb_av].[g] [psi]=[lbf_av]/[sin_i] [HP]=550.[ft_i].[lbf_av]/s [degR]=5.K/9
        """

    private static let clinical = """
        +m[Hg]=133.322:kPa +m[H2O]=9.80665:kPa [in_i'Hg]=0.0254:m[Hg] [in_i'H2O]=0.0254:m[H2O]
        [PRU]=mm[Hg].s/mL [wood'U]=mm[Hg].min/L [diop]=/m [Ch]=mm/3 [drp]=mL/20
        [MET]=3.5:mL/kg/min +eq=mol +osm=mol +g%=g/dL +U=umol/min [S]=10*-13.s
        [HPF]=1 [LPF]=100 [hnsf'U]=1
        """

    /// Units defined by a procedure or on a logarithmic scale. Each converts only to itself.
    private static let incommensurable = """
        +[iU] +[IU]=[iU] [arb'U] [USP'U] [GPL'U] [MPL'U] [APL'U] [beth'U] [anti'Xa'U] [todd'U]
        [CFU] [PFU] [FFU] [TCID_50] [CCID_50] [EID_50] [BAU] [AU] [PNU] [Lf] [D'ag'U] [FEU] [ELU]
        [EU] [IR] [pH] +Np +B +B[SPL] +B[V] +B[mV] +B[uV] +B[W] +B[kW] [p'diop] %[slope]
        """

    static let prefixes: [String: ExactDecimal] = {
        let decimal: KeyValuePairs<String, Int> = [
            "Y": 24, "Z": 21, "E": 18, "P": 15, "T": 12, "G": 9, "M": 6, "k": 3, "h": 2, "da": 1,
            "d": -1, "c": -2, "m": -3, "u": -6, "n": -9, "p": -12, "f": -15, "a": -18, "z": -21,
            "y": -24,
        ]
        var all: [String: ExactDecimal] = [:]
        for (prefix, exponent) in decimal {
            all[prefix] = ExactDecimal(negative: false, magnitude: 1, exponent: exponent)
        }
        for (index, prefix) in ["Ki", "Mi", "Gi", "Ti"].enumerated() {
            all[prefix] = ExactDecimal(1_024 << (10 * index))
        }
        return all
    }()

    static let atoms: [String: UCUMParser.Atom] = {
        var atoms: [String: UCUMParser.Atom] = [:]
        let sections = [si, customary, clinical, incommensurable]
        for entry in sections.flatMap({ $0.split(whereSeparator: \.isWhitespace) }) {
            let takesPrefix = entry.hasPrefix("+")
            let sides = entry.dropFirst(takesPrefix ? 1 : 0).split(separator: "=")
            var unit = UCUMUnit()
            if sides.count == 1 {
                unit.powers = [String(sides[0]): 1]
            } else {
                unit = define(sides[1], atoms)
            }
            atoms[String(sides[0])] = UCUMParser.Atom(unit: unit, takesPrefix: takesPrefix)
        }
        // Temperature scales: the size of a degree, and the degrees from absolute zero to 0.
        for (symbol, degree, zero) in [
            ("Cel", "K", "273.15"), ("[degF]", "5.K/9", "459.67"), ("[degRe]", "5.K/4", "218.52"),
        ] {
            var unit = define(degree[...], atoms)
            unit.offset = ExactDecimal(zero)
            atoms[symbol] = UCUMParser.Atom(unit: unit, takesPrefix: symbol == "Cel")
        }
        return atoms
    }()

    private static func define(_ text: Substring, _ atoms: [String: UCUMParser.Atom]) -> UCUMUnit {
        let parts = text.split(separator: ":")
        guard var unit = UCUMParser.parse(String(parts[parts.count - 1]), atoms: atoms),
            let factor = ExactDecimal(parts.count == 2 ? parts[0] : "1"),
            let numerator = unit.numerator.multiplied(by: factor)
        else { preconditionFailure("invalid definition in the unit table: \(text)") }
        unit.numerator = numerator
        return unit
    }
}
