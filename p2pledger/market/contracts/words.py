"""The labels of contract terms, their values and their events, in English and Chinese."""

from __future__ import annotations

from typing import Final, NamedTuple


class Label(NamedTuple):
    """One label in both languages."""

    english: str
    chinese: str


def _parse_labels(table: str) -> dict[str, Label]:
    """Parse a table of labels, with lines such as ``name | English | 中文``."""
    lines = (tuple(map(str.strip, line.split("|"))) for line in table.strip().splitlines())
    return {name: Label(english, chinese) for name, english, chinese in lines}


TERMS: Final = _parse_labels("""
contractType | Type | 合约类型
contractID | Identifier | 合约编号
contractRole | Creator's role | 创建方角色
creatorID | Creator | 创建方
counterpartyID | Counterparty | 对手方
marketObjectCode | Price source code | 市场代码
contractStructure | Structure | 合约结构
contractDealDate | Deal date | 签约日
statusDate | Status date | 状态日
calendar | Business days | 营业日历
businessDayConvention | Business day convention | 营业日惯例
endOfMonthConvention | End-of-month convention | 月末惯例
currency | Currency | 币种
currency2 | Second currency | 第二币种
settlementCurrency | Settlement currency | 结算币种
initialExchangeDate | Initial exchange date | 起息日
maturityDate | Maturity | 到期日
amortizationDate | Amortisation date | 摊还截止日
notionalPrincipal | Principal | 名义本金
notionalPrincipal2 | Principal in the second currency | 第二币种金额
premiumDiscountAtIED | Premium, or discount if negative | 溢价（负数为折价）
quantity | Quantity | 数量
unit | Unit | 单位
marketValueObserved | Market value | 市场价值
seniority | Seniority | 清偿顺序
clearingHouse | Creator is a clearing house | 创建方为清算所
purchaseDate | Purchase date | 买入日
priceAtPurchaseDate | Purchase price | 买入价格
terminationDate | Termination date | 提前终止日
priceAtTerminationDate | Termination price | 终止价格
nominalInterestRate | Annual interest rate | 年利率
nominalInterestRate2 | Initial floating rate | 首期浮动年利率
dayCountConvention | Day count | 计息基准
accruedInterest | Accrued interest | 应计利息
cycleAnchorDateOfInterestPayment | First interest date | 首次付息日
cycleOfInterestPayment | Interest frequency | 付息周期
cyclePointOfInterestPayment | Interest timing | 付息时点
capitalizationEndDate | Interest capitalised until | 利息资本化截止日
interestCalculationBase | Interest base | 计息本金
interestCalculationBaseAmount | Interest base amount | 计息本金金额
cycleAnchorDateOfInterestCalculationBase | First reset of the interest base | 计息本金首次调整日
cycleOfInterestCalculationBase | Interest base reset frequency | 计息本金调整周期
cycleAnchorDateOfPrincipalRedemption | First repayment date | 首次还本日
cycleOfPrincipalRedemption | Repayment frequency | 还本周期
nextPrincipalRedemptionPayment | Instalment | 每期还款金额
cycleAnchorDateOfRateReset | First rate reset | 首次利率重置日
cycleOfRateReset | Rate reset frequency | 利率重置周期
cyclePointOfRateReset | Rate reset timing | 利率重置时点
marketObjectCodeOfRateReset | Reference rate | 参考利率
rateMultiplier | Rate multiplier | 利率乘数
rateSpread | Spread | 利差
nextResetRate | Next rate, already fixed | 下期已定利率
fixingPeriod | Fixing lag | 定息提前期
lifeCap | Lifetime cap | 利率上限
lifeFloor | Lifetime floor | 利率下限
periodCap | Largest rise at a reset | 单期最大升幅
periodFloor | Largest fall at a reset | 单期最大降幅
scalingEffect | Index-linked amounts | 指数挂钩对象
marketObjectCodeOfScalingIndex | Index | 挂钩指数
scalingIndexAtContractDealDate | Index at the deal date | 签约时指数
notionalScalingMultiplier | Principal index ratio | 本金调整系数
interestScalingMultiplier | Interest index ratio | 利息调整系数
cycleAnchorDateOfScalingIndex | First index observation | 指数首次观察日
cycleOfScalingIndex | Index observation frequency | 指数观察周期
feeBasis | Fee basis | 费用计算方式
feeRate | Fee | 费用或费率
feeAccrued | Accrued fee | 应计费用
cycleAnchorDateOfFee | First fee date | 首次付费日
cycleOfFee | Fee frequency | 付费周期
arrayCycleAnchorDateOfInterestPayment | Interest schedule starts | 各段付息起始日
arrayCycleOfInterestPayment | Interest frequencies | 各段付息周期
arrayCycleAnchorDateOfPrincipalRedemption | Principal schedule starts | 各段本金变动起始日
arrayCycleOfPrincipalRedemption | Principal frequencies | 各段本金变动周期
arrayNextPrincipalRedemptionPayment | Principal amounts | 各段变动金额
arrayIncreaseDecrease | Drawdown or repayment | 各段变动方向
arrayCycleAnchorDateOfRateReset | Rate reset schedule starts | 各段利率重置起始日
arrayCycleOfRateReset | Rate reset frequencies | 各段利率重置周期
arrayRate | Rates or spreads | 各段利率或利差
arrayFixedVariable | Rate types | 各段利率类型
prepaymentEffect | Early repayment | 提前还款
xDayNotice | Notice period | 通知期
cycleAnchorDateOfDividend | First dividend date | 首次分红日
cycleOfDividend | Dividend frequency | 分红周期
marketObjectCodeOfDividends | Dividend source code | 股息代码
nextDividendPaymentAmount | Dividend per share | 每股股息
deliverySettlement | Settlement method | 交割方式
settlementPeriod | Settlement lag | 结算间隔期
optionType | Option type | 期权类型
optionExerciseType | Exercise style | 行权方式
optionStrike1 | Strike price | 行权价
optionStrike2 | Strike price of the put | 看跌行权价
futuresPrice | Futures price | 期货价格
exerciseDate | Exercise date | 行权日
exerciseAmount | Exercise amount | 行权金额
coverageOfCreditEnhancement | Coverage ratio | 保障比例
creditEventTypeCovered | Covered credit events | 保障的信用事件
guaranteedExposure | Guaranteed exposure | 保障的敞口
contractPerformance | Performance status | 履约状态
gracePeriod | Grace period | 宽限期
delinquencyPeriod | Delinquency period | 违约宽限期
delinquencyRate | Annual penalty rate | 罚息年利率
""")

_CHOICES: Final = _parse_labels("""
contractType PAM | Bullet loan or bond | 到期一次还本的贷款或债券
contractType LAM | Linear amortising loan | 等额本金贷款
contractType NAM | Loan with fixed instalments and maturity | 固定还款额贷款
contractType ANN | Annuity loan | 等额本息贷款
contractType LAX | Loan with a custom schedule | 按约定计划还款的贷款
contractType CLM | Call money | 通知贷款
contractType UMP | Interest-bearing account | 计息活期账户
contractType CSH | Cash | 现金
contractType STK | Shares | 股票
contractType COM | Commodity | 商品
contractType FXOUT | Currency forward | 外汇远期
contractType SWPPV | Interest rate swap, fixed against floating | 固定对浮动利率互换
contractType SWAPS | Swap of two legs | 两组现金流互换
contractType CAPFL | Cap or floor | 利率上限或下限
contractType OPTNS | Option | 期权
contractType FUTUR | Future | 期货
contractType CEG | Guarantee | 担保
contractType CEC | Collateral | 抵押担保
contractRole RPA | lender or holder | 资产方（贷出或持有）
contractRole RPL | borrower or issuer | 负债方（借入或欠付）
contractRole RFL | receives the first leg | 收取第一端
contractRole PFL | pays the first leg | 支付第一端
contractRole RF | receives the fixed rate | 收取固定利率
contractRole PF | pays the fixed rate | 支付固定利率
contractRole BUY | buyer | 买方
contractRole SEL | seller | 卖方
seniority S | senior | 优先
seniority J | junior | 次级
clearingHouse Y | yes | 是
clearingHouse N | no | 否
calendar NC | every day | 每天
calendar MF | Monday to Friday | 周一至周五
businessDayConvention NOS | no adjustment | 不调整
businessDayConvention SCF | following, adjusted | 顺延至下一营业日，利息算至该日
businessDayConvention SCMF | modified following, adjusted | 当月内顺延，否则提前，利息算至该日
businessDayConvention CSF | following, unadjusted | 顺延至下一营业日，利息不变
businessDayConvention CSMF | modified following, unadjusted | 当月内顺延，否则提前，利息不变
businessDayConvention SCP | preceding, adjusted | 提前至上一营业日，利息算至该日
businessDayConvention SCMP | modified preceding, adjusted | 当月内提前，否则顺延，利息算至该日
businessDayConvention CSP | preceding, unadjusted | 提前至上一营业日，利息不变
businessDayConvention CSMP | modified preceding, unadjusted | 当月内提前，否则顺延，利息不变
endOfMonthConvention SD | same day of each month | 每月同日
endOfMonthConvention EOM | end of month | 月末对月末
dayCountConvention AA | Actual/Actual (ISDA) | 实际天数/当年实际天数
dayCountConvention A360 | Actual/360 | 实际天数/360
dayCountConvention A365 | Actual/365 (Fixed) | 实际天数/365
dayCountConvention 30E360 | 30E/360 | 30E/360
dayCountConvention 30E360ISDA | 30E/360 (ISDA) | 30E/360（ISDA）
dayCountConvention 30A360 | 30/360, bond basis | 30/360（债券基准）
dayCountConvention 30U360 | 30/360 US | 30/360（美式，二月末按30日计）
dayCountConvention 28E336 | 28E/336 | 28E/336
dayCountConvention AAICMA | Actual/Actual (ICMA) | 各付息期相等（ICMA 实际/实际）
interestCalculationBase NT | outstanding principal | 未偿本金
interestCalculationBase NTIED | initial principal | 初始本金
interestCalculationBase NTL | principal at the last reset of the base | 定期更新的本金
scalingEffect I00 | interest | 利息
scalingEffect 0N0 | principal | 本金
scalingEffect IN0 | interest and principal | 利息和本金
feeBasis A | fixed amount | 固定金额
feeBasis N | rate on the principal | 按本金计收
arrayIncreaseDecrease INC | drawdown | 增加
arrayIncreaseDecrease DEC | repayment | 减少
arrayFixedVariable F | fixed | 固定
arrayFixedVariable V | spread on the reference rate | 浮动利差
prepaymentEffect M | allowed, shortens the maturity | 允许，并缩短期限
deliverySettlement D | physical delivery | 实物交割
deliverySettlement S | cash settlement | 现金差额结算
optionType C | call | 看涨
optionType P | put | 看跌
optionType CP | call and put | 看涨及看跌
optionExerciseType E | European | 欧式（到期行权）
optionExerciseType B | Bermudan | 百慕大式（特定日行权）
optionExerciseType A | American | 美式（随时行权）
creditEventTypeCovered DL | delay | 延迟支付
creditEventTypeCovered DQ | arrears | 逾期
creditEventTypeCovered DF | default | 违约
guaranteedExposure NI | principal and interest | 本金加利息
guaranteedExposure MV | market value | 市场价值
guaranteedExposure NO | principal | 本金
contractPerformance DL | delayed | 延迟
contractPerformance DQ | in arrears | 逾期
contractPerformance DF | in default | 违约
contractPerformance MA | matured | 已到期
contractPerformance TE | terminated | 已终止
""")
CHOICES: Final = {tuple(key.split()): said for key, said in _CHOICES.items()}
"""The labels of enumerated values, by term and code."""
EVENTS: Final = _parse_labels("""
IED | paid out | 放款
FP | fee | 费用
PR | principal | 还本
PI | more paid out | 增加放款
PP | early repayment | 提前还款
IP | interest | 付息
IPFX | fixed interest | 固定利息
IPFL | floating interest | 浮动利息
IPCI | interest added to the principal | 利息转本金
RRF | known rate | 已定利率生效
RR | new rate | 利率重置
PRF | payment set | 还款额确定
DV | dividend | 股息
PRD | bought | 买入
TD | ended early | 提前终止
SC | index | 指数调整
IPCB | base of interest set | 计息本金更新
XD | exercised | 行权
STD | settled | 结算
MD | maturity | 到期
AD | looked at | 观察
""")
ROLES: Final = _parse_labels("""
FIL | First leg | 第一端
SEL | Second leg | 第二端
UDL | Underlying | 标的
COVE | What is covered | 被保障合约
COVI | What covers it | 担保品
""")
